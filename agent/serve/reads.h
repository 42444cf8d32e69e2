// Range, RangeStream and Txn without writes: from a copy where one can answer, else from a member
// (Agent R1 to R3, R6, R7). Threads: all.
#pragma once

#include <memory>
#include <optional>

#include "agent/serve/call.h"
#include "agent/serve/parts.h"
#include "etcd/rpc.pb.h"

namespace holdfast::agent {

// The request metadata that marks a read of Workers KV, for which a deletion is a revocation.
inline constexpr char kWorkersKvKey[] = "holdfast-workers-kv";

void ServeRange(const Parts& parts, const std::shared_ptr<Call>& call,
                const grpc::ByteBuffer& bytes);
void ServeRangeStream(const Parts& parts, const std::shared_ptr<Call>& call,
                      const grpc::ByteBuffer& bytes);
// `request`: what `bytes` say.
void ServeReadingTxn(const Parts& parts, const std::shared_ptr<Call>& call,
                     const grpc::ByteBuffer& bytes, etcdserverpb::TxnRequest request);

// The reply to a serializable Range of one key, if a mirror has it without waiting for anything.
// It checks no permissions. With nullopt, ServeRange has the answer.
std::optional<Reply> GetAtOnce(const Parts& parts, const grpc::ByteBuffer& bytes);

}  // namespace holdfast::agent
