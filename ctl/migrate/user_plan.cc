#include "ctl/migrate/user_plan.h"

#include <algorithm>

#include <fmt/format.h>
#include <fmt/ranges.h>

namespace holdfast::ctl {
namespace {

class UserPlanner {
 public:
  UserPlanner(const UserSet& source, const UserSet& target, const MigratedNames& migrated)
      : source_(source), target_(target), migrated_(migrated) {}

  absl::StatusOr<UserPlan> Run();

 private:
  template <class Map>
  void Merge(Map UserSet::*part, const std::string& kind,
             std::string (*describe)(const std::string&));
  void PlanRoot();
  void RejectDormantAdministrators();
  bool AdministratorCanLogIn() const;

  const UserSet& source_;
  const UserSet& target_;
  const MigratedNames& migrated_;
  UserPlan plan_;
  std::vector<std::string> obstacles_;
};

template <class Map>
void UserPlanner::Merge(Map UserSet::*part, const std::string& kind,
                        std::string (*describe)(const std::string&)) {
  Map& wanted = plan_.wanted.*part;
  for (const auto& [name, theirs] : source_.*part) {
    if (!(target_.*part).contains(name) || migrated_.contains(kind + name))
      plan_.migrated.insert(kind + name);
  }
  for (const auto& [name, ours] : target_.*part) {
    const bool own = !migrated_.contains(kind + name);
    if (const auto same_name = wanted.find(name); same_name != wanted.end()) {
      if (!source_.has_limits) same_name->second.max_age_ms = ours.max_age_ms;
      if (own && name != kRootName && same_name->second != ours) {
        obstacles_.push_back(
            describe(name) +
            " already exists in the target and differs from the source: delete it on one side");
      }
    } else if (own || (name == kRootName && target_.enabled)) {
      wanted[name] = ours;
      plan_.notes.push_back(describe(name) + " exists only in the target, and is kept");
    }
  }
}

void UserPlanner::PlanRoot() {
  const auto found = target_.users.find(kRootName);
  if (found == target_.users.end() || !source_.users.contains(kRootName)) return;
  if (!target_.enabled && migrated_.contains("user/root")) return;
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
void UserPlanner::RejectDormantAdministrators() {
  for (const auto& [name, user] : source_.users) {
    if (!user.roles.contains(kRootName) || target_.users.contains(name)) continue;
    obstacles_.push_back(
        DescribeUser(name) +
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
  Merge(&UserSet::users, "user/", DescribeUser);
  Merge(&UserSet::roles, "role/", DescribeRole);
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
  if (target_.enabled && !source_.enabled) RejectDormantAdministrators();
  plan_.enable_auth = source_.enabled && !target_.enabled;
  if (plan_.enable_auth && !AdministratorCanLogIn()) {
    obstacles_.emplace_back(
        "root has no password that works in the target, so turning auth on could lock out all "
        "users: set one in the source, or first turn auth on in the target and log in there");
  }
  for (const std::string& line : ListExceededLimits(wanted))
    obstacles_.push_back(line + ": change that in the source");
  if (obstacles_.empty()) return std::move(plan_);
  return absl::FailedPreconditionError(
      fmt::format("the users cannot be copied:\n  {}", fmt::join(obstacles_, "\n  ")));
}

void ChangeRole(const std::string& name, const UserSet::Role& current, const UserSet::Role& wanted,
                UserChanges& changes) {
  if (current.max_age_ms != wanted.max_age_ms) changes[UserStep::kLimitRole].push_back({"", name});
  for (const auto& [range, access] : current.permissions) {
    if (!wanted.permissions.contains(range))
      changes[UserStep::kRevokePermission].push_back({"", name, range});
  }
  for (const auto& [range, access] : wanted.permissions) {
    const auto old = current.permissions.find(range);
    if (old == current.permissions.end() || old->second != access)
      changes[UserStep::kGrantPermission].push_back({"", name, range});
  }
}

void ChangeUser(const std::string& name, const UserSet::User& current, const UserSet::User& wanted,
                UserChanges& changes) {
  if (current.hash != wanted.hash) changes[UserStep::kSetPassword].push_back({name});
  if (current.max_age_ms != wanted.max_age_ms) changes[UserStep::kLimitUser].push_back({name});
  for (const std::string& role : current.roles) {
    if (!wanted.roles.contains(role)) changes[UserStep::kRevokeRole].push_back({name, role});
  }
  for (const std::string& role : wanted.roles) {
    if (!current.roles.contains(role)) changes[UserStep::kGrantRole].push_back({name, role});
  }
}

}  // namespace

absl::StatusOr<UserPlan> PlanUsers(const UserSet& source, const UserSet& target,
                                   const MigratedNames& migrated) {
  return UserPlanner(source, target, migrated).Run();
}

UserChanges ChangesBetween(const UserSet& current, const UserSet& wanted) {
  UserChanges changes;
  for (const auto& [name, role] : current.roles) {
    if (!wanted.roles.contains(name)) changes[UserStep::kDeleteRole].push_back({"", name});
  }
  for (const auto& [name, role] : wanted.roles) {
    const bool known = current.roles.contains(name);
    if (!known) changes[UserStep::kAddRole].push_back({"", name});
    ChangeRole(name, known ? current.roles.at(name) : UserSet::Role(), role, changes);
  }
  // The no-password option is fixed when a user is added, so changing it means recreating the user.
  const auto stays = [&](const std::string& name) {
    return current.users.contains(name) && wanted.users.contains(name) &&
           current.users.at(name).no_password == wanted.users.at(name).no_password;
  };
  for (const auto& [name, user] : current.users) {
    if (!stays(name)) changes[UserStep::kDeleteUser].push_back({name});
  }
  for (const auto& [name, user] : wanted.users) {
    if (!stays(name)) changes[UserStep::kAddUser].push_back({name});
    ChangeUser(name, stays(name) ? current.users.at(name) : UserSet::User{user.hash}, user,
               changes);
  }
  return changes;
}

}  // namespace holdfast::ctl
