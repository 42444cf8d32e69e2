#include "ctl/migrate/holdfast_users.h"

#include <algorithm>
#include <array>
#include <string_view>

#include "base/password.h"
#include "base/strings.h"
#include "ctl/backup/backup_users.h"
#include "ctl/common/in_parallel.h"
#include "etcd/auth.grpc.pb.h"
#include "holdfast/access.grpc.pb.h"
#include "protocol/etcd_texts.h"

namespace holdfast::ctl {
namespace {

namespace pb = etcdserverpb;
using UserCalls = pb::Auth::Stub;

// Returns a hash that no password matches. It stands for "no password", because a member with
// --password-min-length rejects the empty one.
std::string NoPasswordHash() { return base::UnmatchableHash(base::kBcryptCostDefault); }

std::string HashToSend(const std::string& name, const UserSet& wanted) {
  const std::string& hash = wanted.users.at(name).hash;
  // Root's hash stays empty, so that `auth enable` can detect that it would lock all users out.
  return hash.empty() && name != kRootName ? NoPasswordHash() : hash;
}

template <class Stub, class Request, class Response, class Fill>
absl::Status SendFilled(Remote& remote,
                        grpc::Status (Stub::*method)(grpc::ClientContext*, const Request&,
                                                     Response*),
                        const Fill& fill) {
  Request request;
  fill(request);
  Response response;
  return remote.Call(method, request, &response);
}

absl::Status SendChange(Remote& to, UserStep step, const UserChange& of, const UserSet& wanted) {
  switch (step) {
    case UserStep::kDeleteUser:
      return SendFilled(to, &UserCalls::UserDelete, [&](auto& out) { out.set_name(of.user); });
    case UserStep::kRevokeRole:
      return SendFilled(to, &UserCalls::UserRevokeRole, [&](auto& out) {
        out.set_name(of.user);
        out.set_role(of.role);
      });
    case UserStep::kDeleteRole:
      return SendFilled(to, &UserCalls::RoleDelete, [&](auto& out) { out.set_role(of.role); });
    case UserStep::kRevokePermission:
      return SendFilled(to, &UserCalls::RoleRevokePermission, [&](auto& out) {
        out.set_role(of.role);
        out.set_key(of.range.first);
        out.set_range_end(of.range.second);
      });
    case UserStep::kSetPassword:
      return SendFilled(to, &UserCalls::UserChangePassword, [&](auto& out) {
        out.set_name(of.user);
        out.set_hashedpassword(HashToSend(of.user, wanted));
      });
    case UserStep::kAddRole:
      return SendFilled(to, &UserCalls::RoleAdd, [&](auto& out) { out.set_name(of.role); });
    case UserStep::kLimitRole:
      return SendFilled(to, &v1::Access::Stub::SetLimit, [&](auto& out) {
        out.mutable_limit()->set_role(of.role);
        out.mutable_limit()->set_max_age_ms(wanted.roles.at(of.role).max_age_ms);
      });
    case UserStep::kGrantPermission:
      return SendFilled(to, &UserCalls::RoleGrantPermission, [&](auto& out) {
        const UserSet::Access access = wanted.roles.at(of.role).permissions.at(of.range);
        out.set_name(of.role);
        out.mutable_perm()->set_key(of.range.first);
        out.mutable_perm()->set_range_end(of.range.second);
        out.mutable_perm()->set_permtype(!access.write ? pb::Permission::READ
                                         : access.read ? pb::Permission::READWRITE
                                                       : pb::Permission::WRITE);
      });
    case UserStep::kAddUser:
      return SendFilled(to, &UserCalls::UserAdd, [&](auto& out) {
        out.set_name(of.user);
        out.mutable_options()->set_no_password(wanted.users.at(of.user).no_password);
        if (!out.options().no_password()) out.set_hashedpassword(HashToSend(of.user, wanted));
      });
    case UserStep::kLimitUser:
      return SendFilled(to, &v1::Access::Stub::SetLimit, [&](auto& out) {
        out.mutable_limit()->set_user(of.user);
        out.mutable_limit()->set_max_age_ms(wanted.users.at(of.user).max_age_ms);
      });
    case UserStep::kGrantRole:
      return SendFilled(to, &UserCalls::UserGrantRole, [&](auto& out) {
        out.set_user(of.user);
        out.set_role(of.role);
      });
  }
  return absl::InternalError("no such step");
}

// Returns whether the error means that the change was already applied. That happens if one endpoint
// applied it without responding, and it was then sent to another.
bool WasAlreadyApplied(const absl::Status& status) {
  namespace etcd = protocol::etcd;
  constexpr std::array kTexts = {etcd::kUserExists,     etcd::kRoleExists,
                                 etcd::kUserNotFound,   etcd::kRoleNotFound,
                                 etcd::kRoleNotGranted, etcd::kPermissionNotGranted};
  const std::string_view text = base::Message(status);
  return std::ranges::any_of(kTexts, [text](const char* one) { return text.contains(one); });
}

}  // namespace

absl::StatusOr<UserSet> ReadHoldfastUsers(Remote& remote) {
  const auto state = remote.State();
  if (!state.ok()) return state.status();
  const auto part = FetchAuthPart(remote, *state);
  if (!part.ok()) return part.status();
  UserSet set = {.has_limits = true};
  std::string role;  // The role that the following permissions belong to.
  for (const backup::v1::Frame& frame : part->frames) {
    for (const auto& item : frame.auth().items()) {
      if (item.has_state()) {
        set.enabled = item.state().enabled();
      } else if (item.has_role()) {
        role = item.role().name();
        set.roles[role].max_age_ms = item.role().max_age_ms();
      } else if (item.has_user()) {
        const auto& user = item.user();
        set.users[user.name()] = {
            user.password_hash() == NoPasswordHash() ? "" : user.password_hash(),
            {user.roles().begin(), user.roles().end()},
            user.no_password(),
            user.max_age_ms()};
      } else if (role != kRootName) {
        const auto& one = item.permission();
        set.roles[role].permissions[{one.key(), one.range_end()}] = {one.read(), one.write()};
      }
    }
  }
  return set;
}

absl::StatusOr<std::vector<std::string>> EndpointsForHashes(const Common& common) {
  std::vector<std::string> usable;
  absl::Status result;
  for (const std::string& endpoint : common.endpoints) {
    const auto remote = Remote::Open({endpoint}, common.timeout, common.tls, common.credentials);
    if (!remote.ok()) return remote.status();
    // This request names no user, so it has no effect. It tells Holdfast from etcd.
    result = SendFilled(**remote, &v1::Access::Stub::EndTokens, [](auto&) {});
    if (absl::IsUnimplemented(result)) {
      return absl::FailedPreconditionError(
          endpoint + " is etcd, and passwords can only be moved into Holdfast: leave out --users");
    }
    if (IsAccessDenied(result)) return result;
    if (result.ok() || absl::IsInvalidArgument(result)) usable.push_back(endpoint);
  }
  if (usable.empty()) return result;
  return usable;
}

absl::Status ApplyUserChanges(Remote& remote, const UserChanges& changes, const UserSet& wanted) {
  for (const auto& step : changes) {
    absl::Status status =
        InParallel(step.second, kConcurrentAuthCalls, [&](const UserChange& change) {
          const absl::Status result = SendChange(remote, step.first, change, wanted);
          if (result.ok() || WasAlreadyApplied(result)) return absl::OkStatus();
          return About(change.user.empty() ? DescribeRole(change.role) : DescribeUser(change.user),
                       result);
        });
    if (!status.ok()) return status;
  }
  return absl::OkStatus();
}

}  // namespace holdfast::ctl
