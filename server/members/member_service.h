// What Holdfast offers beyond etcd's Cluster service (holdfast/members.proto), on the client port.
//
// Threads: the port's; a change is answered on the changer's.
#pragma once

#include "holdfast/members.pb.h"
#include "server/members/member_answer.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class MemberService final : public RpcService {
 public:
  // As ClusterService.
  explicit MemberService(const MemberAnswers& answers);

  // Errors of both: member_changer.h.
  UnaryReactor* MemberReplace(CallContext* context,
                              const holdfast::v1::MemberReplaceRequest* request,
                              holdfast::v1::MemberReplaceResponse* response);
  UnaryReactor* MemberDemote(CallContext* context, const holdfast::v1::MemberDemoteRequest* request,
                             holdfast::v1::MemberDemoteResponse* response);
  // As this member knows them; at once.
  UnaryReactor* MemberRoles(CallContext* context, const holdfast::v1::MemberRolesRequest* request,
                            holdfast::v1::MemberRolesResponse* response);

 private:
  const MemberAnswers answers_;
};

}  // namespace holdfast::server
