// Users and roles on their way into a backup and out of it (api/holdfast/backup.proto). Its
// messages have no field for a key, a vote or an id (Auth T1).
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

class AuthExport {
 public:
  explicit AuthExport(std::shared_ptr<const AuthTables> tables);
  // In a backup's order; nullopt behind the last.
  std::optional<backup::v1::Auth::Item> Next();

 private:
  const std::shared_ptr<const AuthTables> tables_;
  const std::vector<const AuthRole*> roles_;
  const std::vector<const UserRecord*> users_;
  bool begun_ = false;
  size_t roles_done_ = 0;
  size_t permissions_done_ = 0;  // of the last of those
  size_t users_done_ = 0;
};

// A function of its input alone: every member must come to the same records.
class AuthImport {
 public:
  // The auth revision leaps over all that the old cluster can have reached, so no JWT of it holds.
  static constexpr uint64_t kRevisionLeap = 1'000'000'000;

  // REQUIRES: in the order of protocol::BackupRules. A state begins anew: the last file counts.
  // DataLoss: no cluster holds such a thing.
  absl::Status Take(const backup::v1::Auth::Item& item);
  // And roles: as if there never were any.
  void DropUsers();
  // `root_hash`: unless empty, root's password; auth is on then. The tables have no key, and no
  // level.
  absl::StatusOr<AuthTables> Finish(const std::string& root_hash) &&;

 private:
  void TakeUser(const backup::v1::Auth::User& saved);
  void CloseRole();

  AuthTables tables_;
  uint64_t revision_ = kRevisionLeap;
  uint64_t last_id_ = 1;
  auth::v1::Role role_;  // whose permissions are coming
  AuthRole::Permissions permissions_;
};

}  // namespace holdfast::server
