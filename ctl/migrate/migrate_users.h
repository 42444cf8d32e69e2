// Implements `holdfastctl migrate --users`, which makes the users and roles of the target cluster
// match those of the source cluster.
//
// Users cannot be watched, so both sides are read in full and compared. For each user and role that
// the migration creates, it keeps a marker key in the target, under UserMarkerPrefix(). The marker
// is written before the user or role, and removed after it. The process can therefore stop at any
// point, and a later run never mistakes a migrated name for one of the target's own.
#pragma once

#include <memory>
#include <set>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "ctl/migrate/etcd_users.h"
#include "ctl/migrate/migrate.h"
#include "ctl/migrate/user_plan.h"
#include "ctl/remote/remote.h"

namespace holdfast::ctl {

// Returns the prefix of the marker keys, which ends with a slash.
std::string UserMarkerPrefix();
// Returns whether the target has a marker key that this login may read. Returns false if the read
// fails.
bool HasMigratedUsers(Remote& target);

class UserMigration {
 public:
  // `common` has the endpoints and the login of the target, and `source` is the connection to the
  // source cluster. `args` has the options of `migrate`, such as the etcd snapshot to read the
  // users from. `args`, `source` and the streams of `io` must outlive this object.
  UserMigration(Common common, const MigrateArgs& args, Remote* source, Io io);

  // Reads both sides, and reports what cannot be migrated. Writes nothing.
  absl::Status Plan();
  // Applies the plan, and reads the target again to verify it. Call Plan before each Write.
  absl::Status Write();
  // Sets root's password and turns auth on, if the plan calls for that. Call it only for --finish,
  // after Write and as the very last step, because it may invalidate the migration's own login.
  // Aborted means that the outcome is unknown.
  absl::Status CutOver();
  // Prints to standard error what the target contains after Write.
  void Report();

 private:
  absl::StatusOr<UserSet> ReadSource();
  absl::Status ReadTarget();
  // Writes the marker keys of those `names` that are not in `except`, or removes them if `migrated`
  // is false.
  absl::Status UpdateMarkers(const MigratedNames& names, const MigratedNames& except,
                             bool migrated);
  void PrintOnce(const std::vector<std::string>& lines, const char* label);

  const Common common_;
  const MigrateArgs& args_;
  Remote& source_;
  const Io io_;
  EtcdUsers etcd_;
  std::vector<std::string> endpoints_;  // The target's endpoints that may be sent password hashes.
  std::unique_ptr<Remote> target_;
  std::string source_id_;  // The source's cluster id, which is the value of each marker key.
  std::string summary_;    // For messages, such as "3 users and 2 roles".
  UserSet target_users_;
  MigratedNames migrated_;
  UserPlan plan_;
  size_t changes_ = 0;
  std::set<std::string> valid_hashes_;
  std::set<std::string> printed_;
};

}  // namespace holdfast::ctl
