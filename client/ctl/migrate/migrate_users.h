// holdfastctl migrate --users: brings the target's users and roles to what the source has.
//
// No watch tells of users, so both sides are read whole and compared. A key in the target, under
// MadeKeysPrefix(), stands for each name that the migration has made: it is written before the name
// is, and removed after it, so that the process may end at any point and none is taken for the
// target's own.
#pragma once

#include <memory>
#include <set>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "client/ctl/migrate/etcd_users.h"
#include "client/ctl/migrate/migrate.h"
#include "client/ctl/migrate/user_plan.h"
#include "client/ctl/remote/remote.h"

namespace holdfast::ctl {

std::string MadeKeysPrefix();
// Whether there is such a key, as far as this login may see.
bool HasMovedUsers(Remote& target);

class UserMigration {
 public:
  UserMigration(Common common, const MigrateArgs& args, Remote* source, Io io);

  // Reads both sides, and says what cannot be moved. Writes nothing.
  absl::Status Plan();
  // After each Plan: carries it out, and reads the target again to compare.
  absl::Status Write();
  // After Write, as the very last: it may end the migration's own login. Aborted: outcome unknown.
  absl::Status CutOver();
  // What the target has after Write, to standard error.
  void Report();

 private:
  absl::StatusOr<UserSet> ReadSource();
  absl::Status ReadTarget();
  // Writes, or removes, the keys of those of `names` that are not in `but`.
  absl::Status Mark(const MadeNames& names, const MadeNames& but, bool made);
  void TellOnce(const std::vector<std::string>& lines, const char* lead);

  const Common common_;
  const MigrateArgs& args_;
  Remote& source_;
  const Io io_;
  EtcdUsers etcd_;
  std::vector<std::string> endpoints_;  // of the target: those that may be sent a hash
  std::unique_ptr<Remote> target_;
  std::string source_id_;  // the value of the keys
  std::string moved_;      // "3 users and 2 roles"
  UserSet has_;
  MadeNames made_;
  UserPlan plan_;
  size_t changes_ = 0;
  std::set<std::string> sound_hashes_;
  std::set<std::string> told_;
};

}  // namespace holdfast::ctl
