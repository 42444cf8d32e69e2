// Users and roles in the store's meta records (api/holdfast/auth.proto): they travel with
// checkpoints, and the members compare them. A store that never had a user or a role has none.
//
//   auth/state                                         State
//   auth/user/ + name                                  User
//   auth/role/ + name                                  Role
//   auth/permission/ + role's id, key's size, key, end Permission; numbers of 8 bytes, big endian
//
// A record for each permission: a grant writes as much to a role of ten thousand as to a new one.
#pragma once

#include <cstdint>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "server/rights/auth_tables.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

inline constexpr char kMetaAuthState[] = "auth/state";
inline constexpr char kMetaUserPrefix[] = "auth/user/";
inline constexpr char kMetaRolePrefix[] = "auth/role/";
std::string PermissionMetaKey(uint64_t role_id, const auth::v1::Permission& permission);

// Errors: the store's, and damage.
absl::StatusOr<AuthTables> ReadAuthTables(const storage::MvccStore::View& view);
// All of them, into a store that has none. Errors: those of `put`.
absl::Status WriteAuthTables(
    const AuthTables& tables,
    absl::FunctionRef<absl::Status(const std::string& key, const std::string& value)> put);

}  // namespace holdfast::server
