// Auth P2: all that a request may touch, whichever branches it takes. The doors and apply ask these
// functions; there is no second walk.
#pragma once

#include <cstdint>

#include "absl/functional/function_ref.h"
#include "etcd/rpc.pb.h"
#include "storage/key_span.h"

namespace holdfast::server {

enum class Use { kRead, kWrite };

struct KeyAccess {
  Use use = Use::kRead;
  storage::KeySpan keys;
  int64_t lease = 0;  // that a put attaches its key to
};

// False ends the walk, which then returns false.
using AccessVisitor = absl::FunctionRef<bool(const KeyAccess&)>;

bool VisitAccesses(const etcdserverpb::RangeRequest& request, AccessVisitor visit);
bool VisitAccesses(const etcdserverpb::PutRequest& request, AccessVisitor visit);
bool VisitAccesses(const etcdserverpb::DeleteRangeRequest& request, AccessVisitor visit);
bool VisitAccesses(const etcdserverpb::TxnRequest& request, AccessVisitor visit);
bool VisitAccesses(const etcdserverpb::WatchCreateRequest& request, AccessVisitor visit);

// Each record that an answer of any type shows, as a read.
bool VisitShownRecords(const google::protobuf::Message& answer, AccessVisitor visit);

}  // namespace holdfast::server
