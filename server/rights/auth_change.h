// What each change does to users and roles, and when it is refused: etcd's checks in etcd's order.
// The same on every member. Who may make it is asked before (rights.h).
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "server/rights/auth_tables.h"

namespace holdfast::server {

// Part of the state machine: all members must have the same, so they are constants and no settings.
inline constexpr size_t kUsersMax = 200'000;
inline constexpr size_t kRolesMax = 10'000;
inline constexpr size_t kPermissionsOfRoleMax = 10'000;
inline constexpr size_t kRolesOfUserMax = 1'000;
inline constexpr size_t kAuthNameBytesMax = 1024;
inline constexpr size_t kPermissionKeyBytesMax = 4096;  // of its key, and of its end
//   A sound follower's rights are some heartbeats old.
inline constexpr uint64_t kAgeLimitMsMin = 1000;

struct MetaWrite {
  std::string key;
  std::optional<std::string> value;  // nullopt: deleted
};

// Changes `tables`, and returns the records that say the same; none: it was so already. An error is
// the caller's answer, and nothing has changed. `now_ms`: logged time.
absl::StatusOr<std::vector<MetaWrite>> ChangeAuth(const auth::v1::Change& change, uint64_t now_ms,
                                                  AuthTables* tables);

// What a grant demands of it.
absl::Status CheckPermission(const auth::v1::Permission& given);

// Turns auth on, with a user root that has this password and role root, whatever there was.
void InstallRoot(const std::string& password_hash, AuthTables* tables);

// Auth T1: no token of before holds under it.
void ReplaceTokenKey(std::string key, auth::v1::State* state);

}  // namespace holdfast::server
