// Applies changes to users and roles. It makes the same checks as etcd, in the same order, and is
// deterministic, so every member gets the same result. The caller must have authorized the change
// beforehand (caller_permissions.h).
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "server/rights/auth_tables.h"

namespace holdfast::server {

// These limits are part of the state machine. They are constants rather than settings because all
// members must use the same values. A change that would exceed a count fails with
// FailedPrecondition, and one that exceeds a length with InvalidArgument.
inline constexpr size_t kUsersMax = 200'000;
inline constexpr size_t kRevokedCertificatesMax = 100'000;
inline constexpr size_t kRolesMax = 10'000;
inline constexpr size_t kPermissionsOfRoleMax = 10'000;
inline constexpr size_t kRolesOfUserMax = 1'000;
inline constexpr size_t kAuthNameBytesMax = 1024;  // Applies to user names and role names.
// Applies to a permission's key and to its range end.
inline constexpr size_t kPermissionKeyBytesMax = 4096;
// The lowest age limit that a user or role can have. An age limit restricts how stale a member's
// copy of the permissions may be when it is used. Even on a healthy follower, permissions are a few
// heartbeats old. A lower value fails with InvalidArgument, except 0, which means no limit.
inline constexpr uint64_t kAgeLimitMsMin = 1000;

// A write to one of the store's metadata records, which hold the users and roles (auth_records.h).
struct MetaWrite {
  std::string key;
  std::optional<std::string> value;  // nullopt deletes the key.
};

// Applies `change` to `tables`, and returns the writes that make the same change in the store's
// metadata. The list is empty if there was nothing to change. An error is meant for the client, and
// leaves `tables` unchanged. `now_ms` is the time recorded in the Raft log.
absl::StatusOr<std::vector<MetaWrite>> ChangeAuth(const auth::v1::Change& change, uint64_t now_ms,
                                                  AuthTables* tables);

// Returns OK if the permission is valid and may be granted to a role: it has a key, a range that is
// not empty, and read or write access, and it is within kPermissionKeyBytesMax.
absl::Status CheckPermission(const auth::v1::Permission& given);

// Enables auth, and ensures that the user root exists with this password and the root role,
// whatever the tables contained before. It raises the auth revision and invalidates root's tokens.
// It changes only `tables`, so the caller must store the result.
void InstallRoot(const std::string& password_hash, AuthTables* tables);

// Installs a new token signing key, under which no earlier token is valid (Auth T1).
void ReplaceTokenKey(std::string key, auth::v1::State* state);

}  // namespace holdfast::server
