#include "server/auth/rpc_permissions.h"

#include "etcd/auth.pb.h"
#include "etcd/rpc.pb.h"
#include "holdfast/client.pb.h"
#include "server/request/site_caller.h"

namespace holdfast::server {
namespace {

using google::protobuf::Message;
using CheckMode = RpcPermission::CheckMode;

template <class Request>
const Request& As(const Message* request) {
  return dynamic_cast<const Request&>(*request);
}

constexpr decltype(RpcPermission::check) kAnybody = nullptr;
absl::Status AnyAuthenticated(const CallerPermissions& permissions, const Message*) {
  return permissions.CheckAuthenticated();
}
absl::Status AnyUser(const CallerPermissions& permissions, const Message*) {
  return permissions.CheckUser();
}
absl::Status RootOnly(const CallerPermissions& permissions, const Message*) {
  return permissions.CheckRoot();
}
absl::Status SiteAgentsOnly(const CallerPermissions& permissions, const Message*) {
  return CheckIsSiteAgent(permissions);
}
// The service checks the permissions on keys, because the interceptor cannot see those keys.
constexpr auto kServiceChecksKeys = AnyUser;

// The keys are checked again when the request is read or applied (Auth P3, P4).
template <class Request>
absl::Status ByKeys(const CallerPermissions& permissions, const Message* request) {
  const auto& typed = As<Request>(request);
  if constexpr (requires { typed.key(); }) {
    // The service has a better error for an empty key.
    if (typed.key().empty()) return permissions.CheckUser();
  }
  return permissions.CheckRequest(typed);
}

absl::Status ByPrefix(const CallerPermissions& permissions, const Message* request) {
  return permissions.CheckReadPrefix(As<v1::LoadRequest>(request).prefix());
}

bool ChangesAlarm(const Message* request) {
  return As<etcdserverpb::AlarmRequest>(request).action() != etcdserverpb::AlarmRequest::GET;
}

absl::Status ByAction(const CallerPermissions& permissions, const Message* request) {
  return ChangesAlarm(request) ? permissions.CheckRoot() : permissions.CheckAuthenticated();
}

// A caller that does not expect a limited list would take it for the whole.
absl::Status RootUnlessLimited(const CallerPermissions& permissions, const Message* request) {
  return As<v1::ClientsRequest>(request).allow_limited() ? permissions.CheckUser()
                                                         : permissions.CheckRoot();
}

absl::Status RootOrSelf(const CallerPermissions& permissions, const Message* request) {
  return permissions.CheckRootOrUser(As<etcdserverpb::AuthUserGetRequest>(request).name());
}

absl::Status RootOrRoleHolder(const CallerPermissions& permissions, const Message* request) {
  return permissions.CheckRootOrRole(As<etcdserverpb::AuthRoleGetRequest>(request).role());
}

constexpr RpcPermission kRpcPermissions[] = {
    {"/grpc.health.v1.Health/Check", kAnybody, CheckMode::kHealth},
    {"/grpc.health.v1.Health/Watch", kAnybody, CheckMode::kHealth},

    {"/etcdserverpb.KV/Range", ByKeys<etcdserverpb::RangeRequest>},
    {"/etcdserverpb.KV/RangeStream", ByKeys<etcdserverpb::RangeRequest>},
    {"/etcdserverpb.KV/Put", ByKeys<etcdserverpb::PutRequest>, CheckMode::kSessionWrite},
    {"/etcdserverpb.KV/DeleteRange", ByKeys<etcdserverpb::DeleteRangeRequest>,
     CheckMode::kSessionWrite},
    {"/etcdserverpb.KV/Txn", ByKeys<etcdserverpb::TxnRequest>, CheckMode::kSessionWrite},
    {"/etcdserverpb.KV/Compact", RootOnly},
    {"/holdfast.v1.Exchange/Stream", kServiceChecksKeys},
    {"/holdfast.v1.Sessions/Open", AnyUser},
    {"/holdfast.v1.Sessions/Close", AnyUser},

    {"/etcdserverpb.Watch/Watch", kServiceChecksKeys, CheckMode::kDeniedPerRequest},
    {"/holdfast.v1.Mirror/Load", ByPrefix},
    {"/holdfast.v1.Mirror/Report", AnyUser},
    {"/holdfast.v1.Mirror/Clients", RootUnlessLimited},

    {"/holdfast.v1.Changes/History", kServiceChecksKeys},
    {"/holdfast.v1.Changes/Diff", kServiceChecksKeys},
    {"/holdfast.v1.Changes/Restore", kServiceChecksKeys},
    {"/holdfast.v1.Changes/Revert", kServiceChecksKeys},
    {"/holdfast.v1.Changes/Accept", kServiceChecksKeys},
    {"/holdfast.v1.Changes/Repairs", kServiceChecksKeys},
    {"/holdfast.v1.Changes/Abandon", kServiceChecksKeys},

    {"/holdfast.v1.Rollouts/SetRule", kServiceChecksKeys},
    {"/holdfast.v1.Rollouts/RemoveRule", kServiceChecksKeys},
    {"/holdfast.v1.Rollouts/SetLimits", kServiceChecksKeys},
    {"/holdfast.v1.Rollouts/SetSchemas", kServiceChecksKeys},
    {"/holdfast.v1.Rollouts/CheckChanges", kServiceChecksKeys},
    {"/holdfast.v1.Rollouts/CheckStored", kServiceChecksKeys},
    {"/holdfast.v1.Rollouts/Propose", kServiceChecksKeys},
    {"/holdfast.v1.Rollouts/Preview", kServiceChecksKeys},
    {"/holdfast.v1.Rollouts/Steer", kServiceChecksKeys},
    {"/holdfast.v1.Rollouts/Plan", kServiceChecksKeys},
    {"/holdfast.v1.Rollouts/Status", kServiceChecksKeys},
    {"/holdfast.v1.Rollouts/CheckIn", kServiceChecksKeys},
    {"/holdfast.v1.Rollouts/MarkBad", AnyUser},

    {"/etcdserverpb.Lease/LeaseGrant", AnyUser},
    {"/etcdserverpb.Lease/LeaseRevoke", kServiceChecksKeys},
    {"/etcdserverpb.Lease/LeaseKeepAlive", kServiceChecksKeys},
    {"/etcdserverpb.Lease/LeaseTimeToLive", kServiceChecksKeys},
    {"/etcdserverpb.Lease/LeaseLeases", kServiceChecksKeys},

    {"/v3electionpb.Election/Campaign", kServiceChecksKeys},
    {"/v3electionpb.Election/Proclaim", kServiceChecksKeys},
    {"/v3electionpb.Election/Leader", kServiceChecksKeys},
    {"/v3electionpb.Election/Observe", kServiceChecksKeys},
    {"/v3electionpb.Election/Resign", kServiceChecksKeys},
    {"/v3lockpb.Lock/Lock", kServiceChecksKeys},
    {"/v3lockpb.Lock/Unlock", kServiceChecksKeys},

    {"/etcdserverpb.Cluster/MemberList", AnyAuthenticated, CheckMode::kMemberList},
    {"/etcdserverpb.Cluster/MemberAdd", RootOnly, CheckMode::kAfterReadIndex},
    {"/etcdserverpb.Cluster/MemberRemove", RootOnly, CheckMode::kAfterReadIndex},
    {"/etcdserverpb.Cluster/MemberUpdate", RootOnly, CheckMode::kAfterReadIndex},
    {"/etcdserverpb.Cluster/MemberPromote", RootOnly, CheckMode::kAfterReadIndex},
    {"/holdfast.v1.Members/MemberReplace", RootOnly, CheckMode::kAfterReadIndex},
    {"/holdfast.v1.Members/MemberDemote", RootOnly, CheckMode::kAfterReadIndex},
    {"/holdfast.v1.Members/MemberRoles", AnyAuthenticated},
    {"/holdfast.v1.Revisions/Raise", RootOnly},
    {"/holdfast.v1.Stores/Keep", RootOnly, CheckMode::kAfterReadIndex},
    {"/holdfast.v1.Overview/Get", AnyAuthenticated},

    {"/etcdserverpb.Maintenance/Status", AnyAuthenticated},
    {"/etcdserverpb.Maintenance/Alarm", ByAction},
    {"/etcdserverpb.Maintenance/Defragment", RootOnly},
    {"/etcdserverpb.Maintenance/Hash", RootOnly},
    {"/etcdserverpb.Maintenance/HashKV", RootOnly},
    {"/etcdserverpb.Maintenance/Snapshot", RootOnly},
    {"/etcdserverpb.Maintenance/MoveLeader", RootOnly, CheckMode::kAfterReadIndex},
    {"/etcdserverpb.Maintenance/Downgrade", RootOnly},

    {"/etcdserverpb.Auth/Authenticate", kAnybody},
    {"/etcdserverpb.Auth/AuthStatus", kAnybody},
    {"/etcdserverpb.Auth/AuthEnable", RootOnly},
    {"/etcdserverpb.Auth/AuthDisable", RootOnly},
    {"/etcdserverpb.Auth/UserAdd", RootOnly},
    {"/etcdserverpb.Auth/UserGet", RootOrSelf},
    {"/etcdserverpb.Auth/UserList", RootOnly},
    {"/etcdserverpb.Auth/UserDelete", RootOnly},
    {"/etcdserverpb.Auth/UserChangePassword", RootOnly},
    {"/etcdserverpb.Auth/UserGrantRole", RootOnly},
    {"/etcdserverpb.Auth/UserRevokeRole", RootOnly},
    {"/etcdserverpb.Auth/RoleAdd", RootOnly},
    {"/etcdserverpb.Auth/RoleGet", RootOrRoleHolder},
    {"/etcdserverpb.Auth/RoleList", RootOnly},
    {"/etcdserverpb.Auth/RoleDelete", RootOnly},
    {"/etcdserverpb.Auth/RoleGrantPermission", RootOnly},
    {"/etcdserverpb.Auth/RoleRevokePermission", RootOnly},
    {"/holdfast.v1.Access/WhoAmI", AnyUser},
    {"/holdfast.v1.Access/Readers", SiteAgentsOnly},
    {"/holdfast.v1.Access/LogOut", AnyUser},
    {"/holdfast.v1.Access/SetLimit", RootOnly},
    {"/holdfast.v1.Access/Limits", RootOnly},
    {"/holdfast.v1.Access/EndTokens", RootOnly},
    {"/holdfast.v1.Access/RotateKey", RootOnly},
    {"/holdfast.v1.Access/RevokeCertificates", RootOnly},
    {"/holdfast.v1.Access/CountRevokedCertificates", RootOnly},
};

}  // namespace

bool RpcPermission::IsAdminCall(const Message* request) const {
  return check == RootOnly || check == RootUnlessLimited ||
         (check == ByAction && ChangesAlarm(request));
}

const RpcPermission* FindRpcPermission(std::string_view path) {
  for (const RpcPermission& entry : kRpcPermissions) {
    if (entry.path == path) return &entry;
  }
  return nullptr;
}

}  // namespace holdfast::server
