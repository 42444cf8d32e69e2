#include "server/auth/rpc_permissions.h"

#include "etcd/auth.pb.h"
#include "etcd/rpc.pb.h"
#include "holdfast/client.pb.h"

namespace holdfast::server {
namespace {

using google::protobuf::Message;
using Manner = RpcRight::Manner;

template <class Request>
const Request& As(const Message* request) {
  return dynamic_cast<const Request&>(*request);
}

constexpr decltype(RpcRight::judge) kAnybody = nullptr;
absl::Status AnyKnown(const Rights& rights, const Message*) { return rights.AsKnown(); }
absl::Status AnyUser(const Rights& rights, const Message*) { return rights.AsUser(); }
absl::Status RootOnly(const Rights& rights, const Message*) { return rights.AsRoot(); }
// The service checks the permissions on keys, because the interceptor cannot see those keys.
constexpr auto kKeysInside = AnyUser;

// The keys are checked again when the request is read or applied (Auth P3, P4).
template <class Request>
absl::Status ByKeys(const Rights& rights, const Message* request) {
  const auto& typed = As<Request>(request);
  if constexpr (requires { typed.key(); }) {
    // The service has a better error for an empty key.
    if (typed.key().empty()) return rights.AsUser();
  }
  return rights.Over(typed);
}

absl::Status ByPrefix(const Rights& rights, const Message* request) {
  return rights.ToReadPrefix(As<v1::LoadRequest>(request).prefix());
}

bool ChangesAlarm(const Message* request) {
  return As<etcdserverpb::AlarmRequest>(request).action() != etcdserverpb::AlarmRequest::GET;
}

absl::Status ByAction(const Rights& rights, const Message* request) {
  return ChangesAlarm(request) ? rights.AsRoot() : rights.AsKnown();
}

absl::Status RootOrSelf(const Rights& rights, const Message* request) {
  return rights.AsRootOrUser(As<etcdserverpb::AuthUserGetRequest>(request).name());
}

absl::Status RootOrHolder(const Rights& rights, const Message* request) {
  return rights.AsRootOrHolder(As<etcdserverpb::AuthRoleGetRequest>(request).role());
}

constexpr RpcRight kRpcRights[] = {
    {"/grpc.health.v1.Health/Check", kAnybody, Manner::kHealth},
    {"/grpc.health.v1.Health/Watch", kAnybody, Manner::kHealth},

    {"/etcdserverpb.KV/Range", ByKeys<etcdserverpb::RangeRequest>},
    {"/etcdserverpb.KV/RangeStream", ByKeys<etcdserverpb::RangeRequest>},
    {"/etcdserverpb.KV/Put", ByKeys<etcdserverpb::PutRequest>, Manner::kStampable},
    {"/etcdserverpb.KV/DeleteRange", ByKeys<etcdserverpb::DeleteRangeRequest>, Manner::kStampable},
    {"/etcdserverpb.KV/Txn", ByKeys<etcdserverpb::TxnRequest>, Manner::kStampable},
    {"/etcdserverpb.KV/Compact", RootOnly},
    {"/holdfast.v1.Exchange/Stream", kKeysInside},
    {"/holdfast.v1.Sessions/Open", AnyUser},
    {"/holdfast.v1.Sessions/Close", AnyUser},

    {"/etcdserverpb.Watch/Watch", kKeysInside, Manner::kRefusesInside},
    {"/holdfast.v1.Mirror/Load", ByPrefix},
    {"/holdfast.v1.Mirror/Report", AnyUser},
    {"/holdfast.v1.Mirror/Clients", RootOnly},

    {"/holdfast.v1.Changes/History", kKeysInside},
    {"/holdfast.v1.Changes/Diff", kKeysInside},
    {"/holdfast.v1.Changes/Restore", kKeysInside},
    {"/holdfast.v1.Changes/Accept", kKeysInside},
    {"/holdfast.v1.Changes/Repairs", kKeysInside},
    {"/holdfast.v1.Changes/Abandon", kKeysInside},

    {"/holdfast.v1.Rollouts/SetRule", kKeysInside},
    {"/holdfast.v1.Rollouts/RemoveRule", kKeysInside},
    {"/holdfast.v1.Rollouts/Propose", kKeysInside},
    {"/holdfast.v1.Rollouts/Steer", kKeysInside},
    {"/holdfast.v1.Rollouts/Status", kKeysInside},
    {"/holdfast.v1.Rollouts/CheckIn", kKeysInside},
    {"/holdfast.v1.Rollouts/MarkBad", AnyUser},

    {"/etcdserverpb.Lease/LeaseGrant", AnyUser},
    {"/etcdserverpb.Lease/LeaseRevoke", kKeysInside},
    {"/etcdserverpb.Lease/LeaseKeepAlive", kKeysInside},
    {"/etcdserverpb.Lease/LeaseTimeToLive", kKeysInside},
    {"/etcdserverpb.Lease/LeaseLeases", kKeysInside},

    {"/v3electionpb.Election/Campaign", kKeysInside},
    {"/v3electionpb.Election/Proclaim", kKeysInside},
    {"/v3electionpb.Election/Leader", kKeysInside},
    {"/v3electionpb.Election/Observe", kKeysInside},
    {"/v3electionpb.Election/Resign", kKeysInside},
    {"/v3lockpb.Lock/Lock", kKeysInside},
    {"/v3lockpb.Lock/Unlock", kKeysInside},

    {"/etcdserverpb.Cluster/MemberList", AnyKnown, Manner::kMemberList},
    {"/etcdserverpb.Cluster/MemberAdd", RootOnly, Manner::kAfterReadIndex},
    {"/etcdserverpb.Cluster/MemberRemove", RootOnly, Manner::kAfterReadIndex},
    {"/etcdserverpb.Cluster/MemberUpdate", RootOnly, Manner::kAfterReadIndex},
    {"/etcdserverpb.Cluster/MemberPromote", RootOnly, Manner::kAfterReadIndex},
    {"/holdfast.v1.Members/MemberReplace", RootOnly, Manner::kAfterReadIndex},
    {"/holdfast.v1.Members/MemberDemote", RootOnly, Manner::kAfterReadIndex},
    {"/holdfast.v1.Members/MemberRoles", AnyKnown},
    {"/holdfast.v1.Revisions/Raise", RootOnly},
    {"/holdfast.v1.Overview/Get", AnyKnown},

    {"/etcdserverpb.Maintenance/Status", AnyKnown},
    {"/etcdserverpb.Maintenance/Alarm", ByAction},
    {"/etcdserverpb.Maintenance/Defragment", RootOnly},
    {"/etcdserverpb.Maintenance/Hash", RootOnly},
    {"/etcdserverpb.Maintenance/HashKV", RootOnly},
    {"/etcdserverpb.Maintenance/Snapshot", RootOnly},
    {"/etcdserverpb.Maintenance/MoveLeader", RootOnly, Manner::kAfterReadIndex},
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
    {"/etcdserverpb.Auth/RoleGet", RootOrHolder},
    {"/etcdserverpb.Auth/RoleList", RootOnly},
    {"/etcdserverpb.Auth/RoleDelete", RootOnly},
    {"/etcdserverpb.Auth/RoleGrantPermission", RootOnly},
    {"/etcdserverpb.Auth/RoleRevokePermission", RootOnly},
    {"/holdfast.v1.Access/WhoAmI", AnyUser},
    {"/holdfast.v1.Access/SetLimit", RootOnly},
    {"/holdfast.v1.Access/Limits", RootOnly},
    {"/holdfast.v1.Access/EndTokens", RootOnly},
    {"/holdfast.v1.Access/RotateKey", RootOnly},
};

}  // namespace

bool RpcRight::Administers(const Message* request) const {
  return judge == RootOnly || (judge == ByAction && ChangesAlarm(request));
}

const RpcRight* FindRpcRight(std::string_view path) {
  for (const RpcRight& right : kRpcRights) {
    if (right.path == path) return &right;
  }
  return nullptr;
}

}  // namespace holdfast::server
