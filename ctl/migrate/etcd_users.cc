#include "ctl/migrate/etcd_users.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>

#include <fmt/format.h>

#include "base/strings.h"
#include "client/process/disk_file.h"
#include "ctl/backup/backup_file.h"
#include "ctl/backup/snapshot_stream.h"
#include "ctl/common/exit_code.h"
#include "ctl/common/in_parallel.h"
#include "etcd/auth.grpc.pb.h"
#include "protocol/etcd_texts.h"

namespace holdfast::ctl {
namespace {

using EtcdAuth = etcdserverpb::Auth::Stub;

AuthState AuthStateOf(const EtcdSnapshot& snapshot) {
  return {snapshot.set.enabled, snapshot.auth_revision};
}

// Creates a temporary file that disappears when the process exits, even after a crash.
absl::StatusOr<internal::Fd> NamelessFile(const std::string& dir) {
  int fd = open(dir.c_str(), O_TMPFILE | O_RDWR | O_EXCL | O_CLOEXEC, 0600);
  if (fd < 0) {  // Some file systems lack O_TMPFILE. This file has a name only while it is empty.
    std::string path = dir + "/holdfastctl-XXXXXX";
    fd = mkostemp(path.data(), O_CLOEXEC);
    if (fd < 0) return internal::DiskError("write in", dir, errno);
    unlink(path.c_str());
  }
  return internal::Fd(fd);
}

absl::StatusOr<EtcdSnapshot> Download(SnapshotStream& stream) {
  constexpr char kAdvice[] = "TMPDIR must name a directory with enough free space for it";
  const char* const named = std::getenv("TMPDIR");
  const std::string dir = named != nullptr && *named != '\0' ? named : "/tmp";
  const auto file = NamelessFile(dir);
  if (!file.ok()) return About(kAdvice, file.status());
  while (true) {
    const auto piece = stream.Next();
    if (!piece.ok()) return piece.status();
    if (piece->empty()) return ReadEtcdSnapshot(file->get());
    if (absl::Status status = WriteAll(file->get(), dir, *piece); !status.ok())
      return About(kAdvice, status);
  }
}

absl::StatusOr<EtcdSnapshot> FetchEtcdSnapshot(const Remote& etcd) {
  absl::StatusOr<EtcdSnapshot> snapshot;
  const absl::Status status = TakeCurrentSnapshot(etcd, {}, [&](SnapshotStream& stream) {
    snapshot = Download(stream);
    return snapshot.status();
  });
  if (!status.ok()) return About("fetching its snapshot", status);
  return snapshot;
}

// Returns all that the API reveals, which excludes the hashes and the no-password option. Sets
// `member` to the id of the member that responded.
absl::StatusOr<UserSet> FetchUsersFromApi(Remote& etcd, uint64_t* member) {
  const auto enabled = RequiresLogin(etcd);
  if (!enabled.ok()) return enabled.status();
  etcdserverpb::AuthUserListResponse users;
  etcdserverpb::AuthRoleListResponse roles;
  absl::Status status = etcd.Call(&EtcdAuth::UserList, {}, &users);
  if (status.ok()) status = etcd.Call(&EtcdAuth::RoleList, {}, &roles);
  if (!status.ok()) return status;
  *member = users.header().member_id();
  UserSet set = {.enabled = *enabled};
  for (const std::string& name : users.users()) set.users.try_emplace(name);
  for (const std::string& name : roles.roles()) set.roles.try_emplace(name);
  status = InParallel(set.users, kConcurrentAuthCalls, [&etcd](auto& user) {
    etcdserverpb::AuthUserGetRequest request;
    request.set_name(user.first);
    etcdserverpb::AuthUserGetResponse reported;
    absl::Status rpc_status = etcd.Call(&EtcdAuth::UserGet, request, &reported);
    user.second.roles.insert(reported.roles().begin(), reported.roles().end());
    return rpc_status;
  });
  status.Update(InParallel(set.roles, kConcurrentAuthCalls, [&etcd](auto& role) {
    etcdserverpb::AuthRoleGetRequest request;
    request.set_role(role.first);
    etcdserverpb::AuthRoleGetResponse reported;
    absl::Status rpc_status = etcd.Call(&EtcdAuth::RoleGet, request, &reported);
    role.second = EtcdRole(role.first, reported);
    return rpc_status;
  }));
  if (!status.ok()) return status;
  return set;
}

UserSet WithoutPasswords(UserSet set) {
  for (auto& [name, user] : set.users) user = {.roles = user.roles};
  return set;
}

}  // namespace

absl::StatusOr<bool> RequiresLogin(Remote& remote) {
  const auto state = remote.AuthStatus();
  if (state.ok()) return state->enabled;
  if (remote.token() != nullptr || IsAccessDenied(state.status())) return true;
  if (!absl::IsUnimplemented(state.status())) return state.status();
  // etcd 3.4 reveals whether auth is on only in response to a login.
  etcdserverpb::AuthenticateResponse none;
  absl::Status rpc_status = remote.Call(&EtcdAuth::Authenticate, {}, &none);
  if (absl::IsUnavailable(rpc_status)) return rpc_status;
  return !absl::IsUnimplemented(rpc_status) &&
         !base::Message(rpc_status).ends_with(protocol::etcd::kAuthNotEnabled);
}

absl::Status EtcdUsers::ReadFile(const std::optional<AuthState>& now) {
  const auto fd = internal::OpenFile(file_, O_RDONLY | O_NONBLOCK);
  if (!fd.ok()) return fd.status();
  auto saved = ReadEtcdSnapshot(fd->get());
  if (!saved.ok()) return About(file_, saved.status());
  const auto unusable = [this](const char* why) {
    return absl::FailedPreconditionError(
        fmt::format("{} {}: save a new one, or leave out --etcd-snapshot", file_, why));
  };
  uint64_t member = 0;
  const auto reported = FetchUsersFromApi(etcd_, &member);
  if (!reported.ok()) return reported.status();
  if (!saved->members.contains(fmt::format("{:x}", member))) {
    return unusable("belongs to another cluster, or is older than one of its members");
  }
  bool current = *reported == WithoutPasswords(saved->set);
  if (now.has_value()) {
    current &= *now == AuthStateOf(*saved);
  } else if (current) {
    // A new password or a recreated user changes only the auth revision, which no response of etcd
    // 3.4 includes.
    const auto live = FetchEtcdSnapshot(etcd_);
    if (live.ok()) {
      current = live->auth_revision == saved->auth_revision;
    } else if (!absl::IsUnimplemented(live.status())) {
      return About("with etcd 3.4, a fresh snapshot is needed to check that the file is current",
                   live.status());
    } else {
      err_ << fmt::format(
          "holdfastctl: WARNING: this etcd cannot confirm that {} is current ({}). If a password "
          "was changed or a user was recreated since it was saved, the OLD password works in the "
          "target\n",
          file_, base::Message(live.status()));
    }
  }
  if (!current)
    return unusable(
        "is older than the last change of users or roles, and could bring old passwords back");
  last_ = *std::move(saved);
  return absl::OkStatus();
}

absl::StatusOr<UserSet> EtcdUsers::Read() {
  const auto state = etcd_.AuthStatus();
  if (!state.ok() && !absl::IsUnimplemented(state.status())) return state.status();
  const std::optional<AuthState> now = state.ok() ? std::optional(*state) : std::nullopt;
  if (last_.has_value() && now == AuthStateOf(*last_)) return last_->set;
  if (file_.empty()) {
    auto fetched = FetchEtcdSnapshot(etcd_);
    if (!fetched.ok()) return fetched.status();
    last_ = *std::move(fetched);
  } else if (absl::Status status = ReadFile(now); !status.ok()) {
    return status;
  }
  return last_->set;
}

}  // namespace holdfast::ctl
