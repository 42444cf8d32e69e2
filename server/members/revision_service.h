// holdfast.v1.Revisions on the client port. It is here because every member has to agree first.
//
// Threads: the port's; a call is answered on a responder or after the members have been asked.
#pragma once

#include <cstdint>

#include "holdfast/members.pb.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/request/admission.h"
#include "server/request/answer.h"
#include "server/request/request_pipeline.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class RevisionService final : public RpcService {
 public:
  // Leaves room for more writes than any store will see.
  static constexpr int64_t kRaisedRevisionMax = INT64_MAX / 2;

  explicit RevisionService(const MemberContext& member);

  UnaryReactor* Raise(CallContext* context, const holdfast::v1::RaiseRevisionRequest* request,
                      holdfast::v1::RaiseRevisionResponse* response);

 private:
  const MemberContext member_;
};

}  // namespace holdfast::server
