// The agent's handlers for Range, RangeStream and read-only Txn. A read is served from a mirror (a
// local replica of a key prefix) if possible, and is otherwise forwarded to a member (Agent R1 to
// R3, R6, R7). These functions are thread-safe.
#pragma once

#include <memory>
#include <optional>

#include "agent/serve/agent_context.h"
#include "agent/serve/call.h"
#include "etcd/rpc.pb.h"

namespace holdfast::agent {

// The key of the request metadata that marks a read through the agent's Cloudflare Workers KV API.
// A deletion there can be a revocation, so such a read avoids keys that the cluster has deleted.
inline constexpr char kWorkersKvKey[] = "holdfast-workers-kv";

// These handlers take the serialized request in `bytes`, and finish `call`, possibly after they
// have returned. RangeStream is a Range whose response is sent as a stream.
void ServeRange(const AgentContext& agent, const std::shared_ptr<Call>& call,
                const grpc::ByteBuffer& bytes);
void ServeRangeStream(const AgentContext& agent, const std::shared_ptr<Call>& call,
                      const grpc::ByteBuffer& bytes);
// `request` is the parsed form of `bytes`.
void ServeReadOnlyTxn(const AgentContext& agent, const std::shared_ptr<Call>& call,
                      const grpc::ByteBuffer& bytes, etcdserverpb::TxnRequest request);

// Serves a serializable Range of one key, if a mirror can do so without waiting for anything.
// `bytes` is the serialized RangeRequest. It checks no permissions. Returns nullopt if the request
// has to go through ServeRange.
std::optional<Reply> TryGetFromMirror(const AgentContext& agent, const grpc::ByteBuffer& bytes);

}  // namespace holdfast::agent
