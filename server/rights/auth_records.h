// Stores users and roles as metadata records of the MVCC store (api/holdfast/auth.proto), so they
// are part of checkpoints and of the consistency checks between members. A store that never had a
// user or a role has none of these records.
//
//   Key                                                      Value
//   auth/state                                               State
//   auth/user/ + name                                        User
//   auth/role/ + name                                        Role
//   auth/permission/ + role id + key size + key + range end  Permission
//   auth/revoked/ + certificate id                           empty
//
// The role id and the key size are 8 bytes each, big endian. Each permission has its own record, so
// a grant writes no more for a role with ten thousand permissions than for a new role.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "server/rights/auth_tables.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

inline constexpr char kMetaAuthState[] = "auth/state";
inline constexpr char kMetaUserPrefix[] = "auth/user/";
inline constexpr char kMetaRolePrefix[] = "auth/role/";
inline constexpr std::string_view kMetaRevokedPrefix = "auth/revoked/";
// Returns the key of a permission's record, as in the table above.
std::string PermissionMetaKey(uint64_t role_id, const auth::v1::Permission& permission);

// Loads all users and roles. Returns the store's error, or a corruption error if a record cannot be
// parsed.
absl::StatusOr<AuthTables> ReadAuthTables(const storage::MvccStore::View& view);
// Writes all records through `put`, for a store that has none yet. Returns the first error of
// `put`.
absl::Status WriteAuthTables(
    const AuthTables& tables,
    absl::FunctionRef<absl::Status(const std::string& key, const std::string& value)> put);

}  // namespace holdfast::server
