// Computes which users and roles the target cluster should have after `holdfastctl migrate
// --users`, and the changes that lead there. Does no I/O.
#pragma once

#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "ctl/migrate/user_set.h"

namespace holdfast::ctl {

// The users and roles that a migration has created in the target, as "user/NAME" and "role/NAME".
// All others are the target's own.
using MigratedNames = std::set<std::string>;

struct UserPlan {
  UserSet wanted;          // The target's users and roles afterwards. `enabled` is unchanged.
  MigratedNames migrated;  // The migrated names once the plan is applied.
  // Messages for the operator.
  std::vector<std::string> notes;
  // These two are applied only at the cutover (--finish). With auth on, a new root password would
  // lock the migration out.
  std::string root_hash;  // If empty, root's password is kept.
  bool enable_auth = false;
};

// Plans the migration. Users and roles in `migrated` follow the source. The target's own are kept,
// except for root's password.
//
// Returns FailedPrecondition with a list of all obstacles: one of the target's own differs from the
// source's of the same name, a limit is exceeded, or auth would be turned on although no
// administrator could log in.
absl::StatusOr<UserPlan> PlanUsers(const UserSet& source, const UserSet& target,
                                   const MigratedNames& migrated);

// The kinds of change, in the order in which they are applied. Old permissions and passwords are
// removed before new ones are added, so that no user temporarily has access that it has neither
// before nor after.
enum class UserStep {
  kDeleteUser,
  kRevokeRole,
  kDeleteRole,
  kRevokePermission,
  kSetPassword,
  kAddRole,
  kLimitRole,  // Sets the role's `max_age_ms` (user_set.h).
  kGrantPermission,
  kAddUser,
  kLimitUser,  // Sets the user's `max_age_ms`.
  kGrantRole,
};
// The user, role and key range that a change applies to. Passwords, permissions and limits come
// from the wanted UserSet.
struct UserChange {
  std::string user = {};
  std::string role = {};
  std::pair<std::string, std::string> range = {};  // The key and the range end.
};
// The changes of one step do not depend on each other.
using UserChanges = std::map<UserStep, std::vector<UserChange>>;
// Returns the changes that turn `current` into `wanted`.
UserChanges ChangesBetween(const UserSet& current, const UserSet& wanted);

}  // namespace holdfast::ctl
