// Enumerates every key range that a request may read or write, including both branches of a
// transaction (Auth P2). The RPC layer and the state machine both use these functions for their
// permission checks, so there is only one traversal.
#pragma once

#include <cstdint>

#include "absl/functional/function_ref.h"
#include "etcd/rpc.pb.h"
#include "storage/key_span.h"

namespace holdfast::server {

enum class AccessMode { kRead, kWrite };

struct KeyAccess {
  AccessMode mode = AccessMode::kRead;
  storage::KeySpan keys;  // Points into the message that is visited.
  int64_t lease = 0;      // The lease that a put attaches its key to, or 0.
};

// A visitor returns false to stop the traversal, which then returns false too.
using AccessVisitor = absl::FunctionRef<bool(const KeyAccess&)>;

// Each overload calls `visit` for every access of the request. A compare counts as a read, and a
// write with `prev_kv` as both a write and a read.
bool VisitAccesses(const etcdserverpb::RangeRequest& request, AccessVisitor visit);
bool VisitAccesses(const etcdserverpb::PutRequest& request, AccessVisitor visit);
bool VisitAccesses(const etcdserverpb::DeleteRangeRequest& request, AccessVisitor visit);
bool VisitAccesses(const etcdserverpb::TxnRequest& request, AccessVisitor visit);
bool VisitAccesses(const etcdserverpb::WatchCreateRequest& request, AccessVisitor visit);

// Visits each key-value record in a response of any type, as a read.
bool VisitReturnedRecords(const google::protobuf::Message& response, AccessVisitor visit);

}  // namespace holdfast::server
