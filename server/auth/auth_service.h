// etcd's Auth service in a cluster that has no users, no roles, and authentication off. Clients ask
// for a list, or authenticate, to see whether they are connected, and go on when they hear that
// authentication is not enabled.
//
// What would create something is no method here (api/etcd/auth.proto), and so Unimplemented.
// Every answer waits until a read would be linearizable, as etcd's do: it tells that the cluster
// works, not only this member.
// Threads: the port's.
#pragma once

#include "etcd/auth.grpc.pb.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/request/admission.h"
#include "server/request/answer.h"
#include "server/request/request_pipeline.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class AuthService final : public RpcService {
 public:
  explicit AuthService(const MemberIds& ids, raft::RaftNode* node, KvStateMachine* machine,
                       RequestPipeline* pipeline, const Admission* admission);

  using Context = CallContext;
  using Reactor = grpc::ServerUnaryReactor;

  Reactor* AuthDisable(Context* context, const etcdserverpb::AuthDisableRequest* request,
                       etcdserverpb::AuthDisableResponse* response);
  Reactor* AuthStatus(Context* context, const etcdserverpb::AuthStatusRequest* request,
                      etcdserverpb::AuthStatusResponse* response);
  Reactor* Authenticate(Context* context, const etcdserverpb::AuthenticateRequest* request,
                        etcdserverpb::AuthenticateResponse* response);
  Reactor* UserGet(Context* context, const etcdserverpb::AuthUserGetRequest* request,
                   etcdserverpb::AuthUserGetResponse* response);
  Reactor* UserList(Context* context, const etcdserverpb::AuthUserListRequest* request,
                    etcdserverpb::AuthUserListResponse* response);
  Reactor* UserDelete(Context* context, const etcdserverpb::AuthUserDeleteRequest* request,
                      etcdserverpb::AuthUserDeleteResponse* response);
  Reactor* UserChangePassword(Context* context,
                              const etcdserverpb::AuthUserChangePasswordRequest* request,
                              etcdserverpb::AuthUserChangePasswordResponse* response);
  Reactor* UserGrantRole(Context* context, const etcdserverpb::AuthUserGrantRoleRequest* request,
                         etcdserverpb::AuthUserGrantRoleResponse* response);
  Reactor* UserRevokeRole(Context* context, const etcdserverpb::AuthUserRevokeRoleRequest* request,
                          etcdserverpb::AuthUserRevokeRoleResponse* response);
  Reactor* RoleGet(Context* context, const etcdserverpb::AuthRoleGetRequest* request,
                   etcdserverpb::AuthRoleGetResponse* response);
  Reactor* RoleList(Context* context, const etcdserverpb::AuthRoleListRequest* request,
                    etcdserverpb::AuthRoleListResponse* response);
  Reactor* RoleDelete(Context* context, const etcdserverpb::AuthRoleDeleteRequest* request,
                      etcdserverpb::AuthRoleDeleteResponse* response);
  Reactor* RoleGrantPermission(Context* context,
                               const etcdserverpb::AuthRoleGrantPermissionRequest* request,
                               etcdserverpb::AuthRoleGrantPermissionResponse* response);
  Reactor* RoleRevokePermission(Context* context,
                                const etcdserverpb::AuthRoleRevokePermissionRequest* request,
                                etcdserverpb::AuthRoleRevokePermissionResponse* response);

 private:
  // With `verdict`; if that is OK, the response gets its header.
  Reactor* Answer(Context* context, absl::Status verdict, etcdserverpb::ResponseHeader* header);

  const MemberIds ids_;
  raft::RaftNode* const node_;
  KvStateMachine* const machine_;
  RequestPipeline* const pipeline_;
  const Admission* const admission_;
};

}  // namespace holdfast::server
