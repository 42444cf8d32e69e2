#include "client/ctl/migrate/user_plan.h"

#include <algorithm>

#include <fmt/format.h>
#include <fmt/ranges.h>

namespace holdfast::ctl {
namespace {

class UserPlanner {
 public:
  UserPlanner(const UserSet& source, const UserSet& target, const MadeNames& made)
      : source_(source), target_(target), made_(made) {}

  absl::StatusOr<UserPlan> Run();

 private:
  template <class Map>
  void Merge(Map UserSet::*part, const std::string& kind,
             std::string (*called)(const std::string&));
  void PlanRoot();
  void RefuseDormantAdministrators();
  bool AdministratorCanLogIn() const;

  const UserSet& source_;
  const UserSet& target_;
  const MadeNames& made_;
  UserPlan plan_;
  std::vector<std::string> obstacles_;
};

template <class Map>
void UserPlanner::Merge(Map UserSet::*part, const std::string& kind,
                        std::string (*called)(const std::string&)) {
  Map& wanted = plan_.wanted.*part;
  for (const auto& [name, theirs] : source_.*part) {
    if (!(target_.*part).contains(name) || made_.contains(kind + name))
      plan_.made.insert(kind + name);
  }
  for (const auto& [name, ours] : target_.*part) {
    const bool own = !made_.contains(kind + name);
    if (const auto namesake = wanted.find(name); namesake != wanted.end()) {
      if (!source_.has_limits) namesake->second.max_age_ms = ours.max_age_ms;
      if (own && name != kRootName && namesake->second != ours) {
        obstacles_.push_back(
            called(name) +
            " already exists in the target and differs from the source: delete it on one side");
      }
    } else if (own || (name == kRootName && target_.enabled)) {
      wanted[name] = ours;
      plan_.notes.push_back(called(name) + " exists only in the target, and is kept");
    }
  }
}

void UserPlanner::PlanRoot() {
  const auto found = target_.users.find(kRootName);
  if (found == target_.users.end() || !source_.users.contains(kRootName)) return;
  if (!target_.enabled && made_.contains("user/root")) return;
  const UserSet::User& ours = found->second;
  UserSet::User& root = plan_.wanted.users[kRootName];
  if (ours.roles.contains(kRootName)) root.roles.insert(kRootName);
  if (root.hash == ours.hash && root.no_password == ours.no_password) return;
  if (source_.enabled && !root.hash.empty() && !ours.no_password) {
    plan_.root_hash = root.hash;
    plan_.notes.emplace_back(
        "at --finish the target's root gets the password of the source's root");
  } else {
    plan_.notes.emplace_back(
        "root keeps the login that it has in the target, not the one from the source");
  }
  root.hash = ours.hash;
  root.no_password = ours.no_password;
}

// If the source has auth off, a test user with the role root is easily forgotten there. It must not
// become an administrator of the target.
void UserPlanner::RefuseDormantAdministrators() {
  for (const auto& [name, user] : source_.users) {
    if (!user.roles.contains(kRootName) || target_.users.contains(name)) continue;
    obstacles_.push_back(
        UserCalled(name) +
        " would administer the target, though the source has auth off: revoke its role root there");
  }
}

// Only passwords count. While the target's auth is off, there is no way to see whether it would
// accept a user's certificate.
bool UserPlanner::AdministratorCanLogIn() const {
  if (!plan_.root_hash.empty()) return true;
  const auto& users = plan_.wanted.users;
  const auto root = users.find(kRootName);
  if (root == users.end() || (root->second.hash.empty() && !root->second.no_password)) return false;
  return std::any_of(users.begin(), users.end(), [](const auto& user) {
    return user.second.roles.contains(kRootName) && !user.second.hash.empty();
  });
}

absl::StatusOr<UserPlan> UserPlanner::Run() {
  UserSet& wanted = plan_.wanted;
  wanted = {source_.users, source_.roles, target_.enabled, target_.has_limits};
  Merge(&UserSet::users, "user/", UserCalled);
  Merge(&UserSet::roles, "role/", RoleCalled);
  // The role root is kept, because deleting it would revoke it from the target's own
  // administrators.
  if (const auto root = target_.roles.find(kRootName); root != target_.roles.end())
    wanted.roles.insert(*root);
  for (auto& [name, user] : wanted.users) {
    std::erase_if(user.roles, [&](const std::string& role) {
      return target_.roles.contains(role) && !wanted.roles.contains(role);
    });
  }
  PlanRoot();
  if (target_.enabled && !source_.enabled) RefuseDormantAdministrators();
  plan_.enable = source_.enabled && !target_.enabled;
  if (plan_.enable && !AdministratorCanLogIn()) {
    obstacles_.emplace_back(
        "root has no password that works in the target, so turning auth on could lock out all "
        "users: set one in the source, or first turn auth on in the target and log in there");
  }
  for (const std::string& line : BeyondLimits(wanted))
    obstacles_.push_back(line + ": change that in the source");
  if (obstacles_.empty()) return std::move(plan_);
  return absl::FailedPreconditionError(
      fmt::format("the users cannot be copied:\n  {}", fmt::join(obstacles_, "\n  ")));
}

void ChangeRole(const std::string& name, const UserSet::Role& has, const UserSet::Role& wanted,
                UserChanges& changes) {
  if (has.max_age_ms != wanted.max_age_ms) changes[UserStep::kLimitRole].push_back({"", name});
  for (const auto& [range, access] : has.permissions) {
    if (!wanted.permissions.contains(range))
      changes[UserStep::kRevokePermission].push_back({"", name, range});
  }
  for (const auto& [range, access] : wanted.permissions) {
    const auto old = has.permissions.find(range);
    if (old == has.permissions.end() || old->second != access)
      changes[UserStep::kGrantPermission].push_back({"", name, range});
  }
}

void ChangeUser(const std::string& name, const UserSet::User& has, const UserSet::User& wanted,
                UserChanges& changes) {
  if (has.hash != wanted.hash) changes[UserStep::kSetPassword].push_back({name});
  if (has.max_age_ms != wanted.max_age_ms) changes[UserStep::kLimitUser].push_back({name});
  for (const std::string& role : has.roles) {
    if (!wanted.roles.contains(role)) changes[UserStep::kRevokeRole].push_back({name, role});
  }
  for (const std::string& role : wanted.roles) {
    if (!has.roles.contains(role)) changes[UserStep::kGrantRole].push_back({name, role});
  }
}

}  // namespace

absl::StatusOr<UserPlan> PlanUsers(const UserSet& source, const UserSet& target,
                                   const MadeNames& made) {
  return UserPlanner(source, target, made).Run();
}

UserChanges ChangesBetween(const UserSet& has, const UserSet& wanted) {
  UserChanges changes;
  for (const auto& [name, role] : has.roles) {
    if (!wanted.roles.contains(name)) changes[UserStep::kDeleteRole].push_back({"", name});
  }
  for (const auto& [name, role] : wanted.roles) {
    const bool known = has.roles.contains(name);
    if (!known) changes[UserStep::kAddRole].push_back({"", name});
    ChangeRole(name, known ? has.roles.at(name) : UserSet::Role(), role, changes);
  }
  // The no-password option is fixed when a user is added, so changing it means recreating the user.
  const auto stays = [&](const std::string& name) {
    return has.users.contains(name) && wanted.users.contains(name) &&
           has.users.at(name).no_password == wanted.users.at(name).no_password;
  };
  for (const auto& [name, user] : has.users) {
    if (!stays(name)) changes[UserStep::kDeleteUser].push_back({name});
  }
  for (const auto& [name, user] : wanted.users) {
    if (!stays(name)) changes[UserStep::kAddUser].push_back({name});
    ChangeUser(name, stays(name) ? has.users.at(name) : UserSet::User{user.hash}, user, changes);
  }
  return changes;
}

}  // namespace holdfast::ctl
