#include "ctl/backup/backup_users.h"

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "ctl/backup/snapshot_stream.h"
#include "holdfast/access.grpc.pb.h"

namespace holdfast::ctl {
namespace {

absl::Status CheckAuthHeader(const backup::v1::Header& header, const StoreState& expected) {
  if (StoreOf(header) != expected.store) {
    return absl::FailedPreconditionError("the cluster's incarnation changed during the backup");
  }
  return protocol::BackupHasAuth(header.format()) && header.revision() >= expected.revision
             ? absl::OkStatus()
             : absl::UnavailableError("the member that sent the users lags behind: try again");
}

}  // namespace

absl::StatusOr<AuthPart> FetchAuthPart(Remote& remote, const StoreState& expected) {
  AuthPart part;
  const auto state = remote.AuthStatus();
  if (!state.ok()) return state.status();
  if (!state->enabled && state->revision <= 1) {
    v1::CountRevokedCertificatesResponse revoked;
    const absl::Status status =
        remote.Call(&v1::Access::Stub::CountRevokedCertificates, {}, &revoked);
    if (!status.ok() && !absl::IsUnimplemented(status)) return status;
    // If the cluster were asked for what it does not have, it would start to send all of its keys.
    if (revoked.count() == 0) return part;
  }
  const auto keep = [&](const backup::v1::Frame& frame) {
    if (frame.has_auth()) part.frames.push_back(frame);
    return frame.has_header() ? CheckAuthHeader(frame.header(), expected) : absl::OkStatus();
  };
  absl::Status status =
      TakeCurrentSnapshot(remote, {.users_only = true}, [&](SnapshotStream& stream) {
        part.frames.clear();
        const auto info =
            ReadBackup([&](char* out, size_t n) { return stream.Read(out, n); }, keep);
        if (info.ok()) part.summary = info->auth;
        return info.status();
      });
  if (!status.ok()) return status;
  return part;
}

std::string AuthText(const std::optional<AuthSummary>& auth) {
  if (!auth.has_value()) return "";
  return fmt::format(", {} users, {} roles, auth {}", auth->users, auth->roles,
                     auth->enabled ? "on" : "off");
}

void AddAuthFields(nlohmann::ordered_json& out, const std::optional<AuthSummary>& auth) {
  const AuthSummary counts = auth.value_or(AuthSummary());
  out["users"] = counts.users;
  out["roles"] = counts.roles;
  out["auth_enabled"] = counts.enabled;
}

}  // namespace holdfast::ctl
