// Between the public types and etcd's messages.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "client/call/call.h"
#include "etcd/rpc.pb.h"
#include "holdfast/rollouts.pb.h"
#include "holdfast/txn.h"
#include "holdfast/types.h"

namespace holdfast::internal {

etcdserverpb::RangeRequest ToRequest(const RangeQuery& query);
etcdserverpb::TxnRequest ToRequest(const Txn& txn);
// An encoded RangeRequest of one key, and an encoded PutRequest: the requests that there are many
// of, without a message's detour.
std::string EncodeGet(std::string_view key);
std::string EncodePut(std::string_view key, std::string_view value,
                      const KeyAttributes& attributes);
// The field holdfast_push, to be appended to an encoded put, delete or transaction.
std::string EncodePush(const std::string& reason);
// The same for holdfast_accept.
std::string EncodeAccept();
absl::StatusOr<v1::ProposeRequest> ToProposal(const std::vector<Op>& changes,
                                              const ProposeOptions& options);
absl::Status CheckAttributes(const KeyAttributes& attributes, bool of_put);

// Moves the bytes out of `response`.
RangeResult FromResponse(etcdserverpb::RangeResponse& response);
Entry ToEntry(mvccpb::KeyValue& kv);
std::vector<OpResult> FromResponse(etcdserverpb::TxnResponse& response);

// What `options` accepts, best first.
Rungs RungsOf(const ReadOptions& options);

absl::Status Check(const RangeQuery& query, const ReadOptions& options);
absl::Status Check(const Txn& txn);
absl::Status CheckKey(std::string_view key);
absl::Status CheckWhy(std::string_view why);

}  // namespace holdfast::internal
