#include "server/auth/auth_service.h"

#include <utility>

#include "server/rpc/etcd_errors.h"
#include "server/rpc/grpc_status.h"

namespace holdfast::server {
namespace {

// etcd's number before anything about users or roles has changed.
constexpr uint64_t kFirstAuthRevision = 1;

}  // namespace

AuthService::AuthService(const MemberIds& ids, raft::RaftNode* node, KvStateMachine* machine,
                         RequestPipeline* pipeline, const Admission* admission)
    : RpcService(etcdserverpb::Auth::service_full_name()),
      ids_(ids),
      node_(node),
      machine_(machine),
      pipeline_(pipeline),
      admission_(admission) {
  Serve("AuthDisable", &AuthService::AuthDisable);
  Serve("AuthStatus", &AuthService::AuthStatus);
  Serve("Authenticate", &AuthService::Authenticate);
  Serve("UserGet", &AuthService::UserGet);
  Serve("UserList", &AuthService::UserList);
  Serve("UserDelete", &AuthService::UserDelete);
  Serve("UserChangePassword", &AuthService::UserChangePassword);
  Serve("UserGrantRole", &AuthService::UserGrantRole);
  Serve("UserRevokeRole", &AuthService::UserRevokeRole);
  Serve("RoleGet", &AuthService::RoleGet);
  Serve("RoleList", &AuthService::RoleList);
  Serve("RoleDelete", &AuthService::RoleDelete);
  Serve("RoleGrantPermission", &AuthService::RoleGrantPermission);
  Serve("RoleRevokePermission", &AuthService::RoleRevokePermission);
}

AuthService::Reactor* AuthService::Answer(Context* context, absl::Status verdict,
                                          etcdserverpb::ResponseHeader* header) {
  if (absl::Status status = admission_->Admit(*context, Admission::Call::kAdmin); !status.ok()) {
    return FinishWith(context, ToGrpc(status));
  }
  Reactor* reactor = context->DefaultReactor();
  pipeline_->LinearizableRead(
      [this, verdict = std::move(verdict), header, reactor](absl::Status status) {
        if (status.ok()) status = verdict;
        if (status.ok()) {
          FillClusterHeader(ids_, node_->status().term, header);
          header->set_revision(machine_->applied_state().revision);
        }
        reactor->Finish(ToGrpc(status));
      });
  return reactor;
}

AuthService::Reactor* AuthService::AuthDisable(Context* context,
                                               const etcdserverpb::AuthDisableRequest*,
                                               etcdserverpb::AuthDisableResponse* response) {
  return Answer(context, absl::OkStatus(), response->mutable_header());
}

AuthService::Reactor* AuthService::AuthStatus(Context* context,
                                              const etcdserverpb::AuthStatusRequest*,
                                              etcdserverpb::AuthStatusResponse* response) {
  response->set_authrevision(kFirstAuthRevision);
  return Answer(context, absl::OkStatus(), response->mutable_header());
}

AuthService::Reactor* AuthService::UserList(Context* context,
                                            const etcdserverpb::AuthUserListRequest*,
                                            etcdserverpb::AuthUserListResponse* response) {
  return Answer(context, absl::OkStatus(), response->mutable_header());
}

AuthService::Reactor* AuthService::RoleList(Context* context,
                                            const etcdserverpb::AuthRoleListRequest*,
                                            etcdserverpb::AuthRoleListResponse* response) {
  return Answer(context, absl::OkStatus(), response->mutable_header());
}

AuthService::Reactor* AuthService::Authenticate(Context* context,
                                                const etcdserverpb::AuthenticateRequest*,
                                                etcdserverpb::AuthenticateResponse*) {
  return Answer(context, ErrAuthNotEnabled(), nullptr);
}

AuthService::Reactor* AuthService::UserGet(Context* context,
                                           const etcdserverpb::AuthUserGetRequest*,
                                           etcdserverpb::AuthUserGetResponse*) {
  return Answer(context, ErrUserNotFound(), nullptr);
}

AuthService::Reactor* AuthService::UserDelete(Context* context,
                                              const etcdserverpb::AuthUserDeleteRequest*,
                                              etcdserverpb::AuthUserDeleteResponse*) {
  return Answer(context, ErrUserNotFound(), nullptr);
}

AuthService::Reactor* AuthService::UserChangePassword(
    Context* context, const etcdserverpb::AuthUserChangePasswordRequest*,
    etcdserverpb::AuthUserChangePasswordResponse*) {
  return Answer(context, ErrUserNotFound(), nullptr);
}

AuthService::Reactor* AuthService::UserGrantRole(Context* context,
                                                 const etcdserverpb::AuthUserGrantRoleRequest*,
                                                 etcdserverpb::AuthUserGrantRoleResponse*) {
  return Answer(context, ErrUserNotFound(), nullptr);
}

AuthService::Reactor* AuthService::UserRevokeRole(Context* context,
                                                  const etcdserverpb::AuthUserRevokeRoleRequest*,
                                                  etcdserverpb::AuthUserRevokeRoleResponse*) {
  return Answer(context, ErrUserNotFound(), nullptr);
}

AuthService::Reactor* AuthService::RoleGet(Context* context,
                                           const etcdserverpb::AuthRoleGetRequest*,
                                           etcdserverpb::AuthRoleGetResponse*) {
  return Answer(context, ErrRoleNotFound(), nullptr);
}

AuthService::Reactor* AuthService::RoleDelete(Context* context,
                                              const etcdserverpb::AuthRoleDeleteRequest*,
                                              etcdserverpb::AuthRoleDeleteResponse*) {
  return Answer(context, ErrRoleNotFound(), nullptr);
}

AuthService::Reactor* AuthService::RoleGrantPermission(
    Context* context, const etcdserverpb::AuthRoleGrantPermissionRequest*,
    etcdserverpb::AuthRoleGrantPermissionResponse*) {
  return Answer(context, ErrRoleNotFound(), nullptr);
}

AuthService::Reactor* AuthService::RoleRevokePermission(
    Context* context, const etcdserverpb::AuthRoleRevokePermissionRequest*,
    etcdserverpb::AuthRoleRevokePermissionResponse*) {
  return Answer(context, ErrRoleNotFound(), nullptr);
}

}  // namespace holdfast::server
