// Converts users and roles to and from the items of a backup (api/holdfast/backup.proto). Those
// messages have no field for the token signing key, votes to reset root's password, or the ids of
// users and roles, so a backup never contains them (Auth T1).
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "holdfast/backup.pb.h"
#include "server/rights/auth_tables.h"

namespace holdfast::server {

// Lists the items for a backup: the auth state, each role followed by its permissions, and then the
// users. Not thread-safe.
class AuthExport {
 public:
  explicit AuthExport(std::shared_ptr<const AuthTables> tables);
  // Returns the next item in backup order, or nullopt after the last one.
  std::optional<backup::v1::Auth::Item> Next();

 private:
  const std::shared_ptr<const AuthTables> tables_;
  const std::vector<const AuthRole*> roles_;
  const std::vector<const UserRecord*> users_;
  bool begun_ = false;
  size_t roles_done_ = 0;
  size_t permissions_done_ = 0;  // Counts within the role that was exported last.
  size_t users_done_ = 0;
};

// Builds auth tables from the items of a backup. The result depends only on the input, because
// every member must arrive at the same records.
class AuthImport {
 public:
  // A restore adds this to the auth revision. The result exceeds any revision that the old cluster
  // can have reached, so none of that cluster's JWTs is valid.
  static constexpr uint64_t kRevisionBump = 1'000'000'000;

  // Adds one item. A state item (whether auth is enabled, and its revision) discards all earlier
  // items, so the last backup file wins. Returns DataLoss for an item that no cluster could have
  // contained.
  // REQUIRES: items arrive in the order in which AuthExport lists them, which
  // protocol::BackupRules (protocol/backup_rules.h) checks.
  absl::Status Add(const backup::v1::Auth::Item& item);
  // Discards all users and roles, as if there had never been any. Certificates stay revoked.
  void DropUsers();
  // Returns the tables, which have no token signing key and no cluster version (feature level). If
  // `root_hash` is not empty, it becomes root's password hash and auth is enabled. Returns DataLoss
  // if auth is enabled but there is no user root with the root role.
  absl::StatusOr<AuthTables> Finish(const std::string& root_hash) &&;

 private:
  void AddUser(const backup::v1::Auth::User& saved);
  void FinishRole();

  AuthTables tables_;
  uint64_t revision_ = kRevisionBump;
  uint64_t last_id_ = 1;
  auth::v1::Role role_;  // The role whose permissions are being read.
  AuthRole::Permissions permissions_;
};

}  // namespace holdfast::server
