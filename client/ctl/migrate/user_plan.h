// What `migrate --users` makes of the target's users and roles, and by which changes. No I/O.
#pragma once

#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "client/ctl/migrate/user_set.h"

namespace holdfast::ctl {

// "user/NAME" and "role/NAME" of those that a migration has made. All others are the target's own.
using MadeNames = std::set<std::string>;

struct UserPlan {
  UserSet wanted;  // with auth on or off as it is
  MadeNames made;  // once it is so
  std::vector<std::string> notes;
  // For the cut over. With auth on, a new password for root would lock the migration out.
  std::string root_hash;  // empty: it stays
  bool enable = false;
};

// What the migration has made follows the source; the target's own stay, but for root's password.
// FailedPrecondition lists all that is in the way: one of the target's own differs from its
// namesake, a limit is passed, or auth is to be turned on and no administrator could log in.
absl::StatusOr<UserPlan> PlanUsers(const UserSet& source, const UserSet& target,
                                   const MadeNames& made);

// In the order in which they are taken: rights and passwords end before others begin, so that on
// the way nobody may do what he may neither before nor after.
enum class UserStep {
  kDeleteUser,
  kRevokeRole,
  kDeleteRole,
  kRevokePermission,
  kSetPassword,
  kAddRole,
  kLimitRole,
  kGrantPermission,
  kAddUser,
  kLimitUser,
  kGrantRole,
};
// Whom a step is about; passwords, rights and limits are those of the wanted set.
struct UserChange {
  std::string user = {};
  std::string role = {};
  std::pair<std::string, std::string> range = {};
};
// The changes of one step do not depend on each other.
using UserChanges = std::map<UserStep, std::vector<UserChange>>;
UserChanges ChangesBetween(const UserSet& has, const UserSet& wanted);

}  // namespace holdfast::ctl
