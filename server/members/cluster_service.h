// etcd's Cluster service: who the members are, and changing that. Any member takes the calls.
//
// Threads: the port's; a linearizable MemberList is answered on the pipeline's responder threads, a
// change on the changer's.
#pragma once

#include "etcd/rpc.pb.h"
#include "server/members/member_answer.h"
#include "server/request/request_pipeline.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class ClusterService final : public RpcService {
 public:
  // `changer` outlives the service, and is stopped before the server that carries it is shut down.
  explicit ClusterService(const MemberAnswers& answers);

  // Peer URLs come from the log's membership, names and client URLs from what each member has
  // published (empty before that). Linearizable if asked for, else as this member knows it.
  UnaryReactor* MemberList(CallContext* context, const etcdserverpb::MemberListRequest* request,
                           etcdserverpb::MemberListResponse* response);

  // The new member is a learner when this answers, whatever was asked for; a voter-to-be gets its
  // vote by itself as soon as it keeps up. Errors of all four: member_changer.h.
  UnaryReactor* MemberAdd(CallContext* context, const etcdserverpb::MemberAddRequest* request,
                          etcdserverpb::MemberAddResponse* response);
  UnaryReactor* MemberRemove(CallContext* context, const etcdserverpb::MemberRemoveRequest* request,
                             etcdserverpb::MemberRemoveResponse* response);
  UnaryReactor* MemberUpdate(CallContext* context, const etcdserverpb::MemberUpdateRequest* request,
                             etcdserverpb::MemberUpdateResponse* response);
  UnaryReactor* MemberPromote(CallContext* context,
                              const etcdserverpb::MemberPromoteRequest* request,
                              etcdserverpb::MemberPromoteResponse* response);

 private:
  const MemberAnswers answers_;
};

}  // namespace holdfast::server
