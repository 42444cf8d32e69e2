// Implements holdfast.v1.Revisions on the client port, which raises the cluster's revision to a
// given number. It belongs to the membership component because every member has to confirm first
// that its release supports this.
//
// Calls arrive on the client port's threads. They finish on a responder thread of the request
// pipeline, or on the thread that has asked the members.
#pragma once

#include <cstdint>

#include "holdfast/members.pb.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/request/admission.h"
#include "server/request/request_pipeline.h"
#include "server/request/response_helpers.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class RevisionService final : public RpcService {
 public:
  // This leaves more revisions than any store will ever write.
  static constexpr int64_t kRaisedRevisionMax = INT64_MAX / 2;

  explicit RevisionService(const MemberContext& member);

  // Moves the store to the requested revision and compacts the history before it. A store that has
  // already reached that revision is left unchanged, and the call succeeds. Only an administrator
  // may call it. It fails with InvalidArgument unless the revision is from 1 to kRaisedRevisionMax.
  UnaryReactor* Raise(CallContext* context, const holdfast::v1::RaiseRevisionRequest* request,
                      holdfast::v1::RaiseRevisionResponse* response);

 private:
  const MemberContext member_;
};

}  // namespace holdfast::server
