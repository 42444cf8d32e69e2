#include "ctl/migrate/user_set.h"

#include <crypt.h>

#include <algorithm>
#include <memory>
#include <string_view>
#include <thread>

#include <fmt/format.h>

#include "base/password.h"
#include "base/user_text.h"
#include "ctl/common/in_parallel.h"

namespace holdfast::ctl {
namespace {

// These are the limits of a member (docs/reference/limits.md, Limits).
constexpr size_t kUsersMax = 200'000;
constexpr size_t kRolesMax = 10'000;
constexpr size_t kPermissionsOfRoleMax = 10'000;
constexpr size_t kRolesOfUserMax = 1'000;
constexpr size_t kAuthNameBytesMax = 1024;
constexpr size_t kPermissionKeyBytesMax = 4096;

// Does not use base::PasswordMatches, for which the empty password matches no hash.
bool IsOfEmptyPassword(const std::string& hash) {
  const auto data = std::make_unique<crypt_data>();
  const char* const made = crypt_rn("", hash.c_str(), data.get(), sizeof(crypt_data));
  return made != nullptr && hash == made;
}

// etcd sorts the empty key after all others, so a range that begins there contains no key.
bool CoversNoKey(const std::string& key, const std::string& end) {
  return key.empty() || (!end.empty() && end != std::string_view("\0", 1) && end <= key);
}

}  // namespace

std::string DescribeUser(const std::string& name) {
  return fmt::format("user '{}'", base::EscapeForMessage(name));
}
std::string DescribeRole(const std::string& name) {
  return fmt::format("role '{}'", base::EscapeForMessage(name));
}

std::vector<std::string> DropUnsupportedAuth(UserSet* set, std::set<std::string>* valid_hashes) {
  std::vector<std::string> lines;
  for (auto& [name, role] : set->roles) {
    const size_t dropped = std::erase_if(role.permissions, [](const auto& one) {
      return CoversNoKey(one.first.first, one.first.second) || one.second == UserSet::Access();
    });
    if (dropped == 0) continue;
    lines.push_back(fmt::format(
        "{}: {} permissions with an empty key, range or type grant nothing, and are left out",
        DescribeRole(name), dropped));
  }
  const auto importable = [](const std::string& hash) {
    return base::ImportPasswordHash(hash).value_or("") == hash;
  };
  InParallel(set->users, std::thread::hardware_concurrency(), [&](auto& user) {
    std::string& hash = user.second.hash;
    if (!valid_hashes->contains(hash) && importable(hash) && IsOfEmptyPassword(hash)) hash.clear();
    return absl::OkStatus();
  }).IgnoreError();
  for (auto& [name, user] : set->users) {
    // Drops roles that do not exist. Otherwise, a target's role with the same name would be
    // granted.
    std::erase_if(user.roles, [set](const std::string& role) {
      return role != kRootName && !set->roles.contains(role);
    });
    if (!user.no_password && !user.hash.empty() && importable(user.hash)) {
      valid_hashes->insert(user.hash);
      continue;
    }
    const std::string why =
        user.hash.empty() ? "it is empty, and Holdfast does not accept empty passwords"
                          : fmt::format("its hash is not a bcrypt hash with a cost of at most {}",
                                        base::kImportedCostMax);
    user.hash.clear();
    if (user.no_password) continue;
    lines.push_back(fmt::format(
        "{} is left without a password: {}. Set one in the source, or in the target after --finish",
        DescribeUser(name), why));
  }
  return lines;
}

std::vector<std::string> ListExceededLimits(const UserSet& set) {
  std::vector<std::string> lines;
  const auto count = [&](const std::string& who, size_t has, const char* what, size_t most) {
    if (has > most)
      lines.push_back(fmt::format("{} has {} {}; the limit is {}", who, has, what, most));
  };
  const auto check_name = [&](const std::string& who, const std::string& name) {
    count(who, name.size(), "bytes in its name", kAuthNameBytesMax);
    if (name.empty() || !base::IsUtf8(name))
      lines.push_back(who + " has a name that is empty or not UTF-8");
  };
  count("the combined set", set.users.size(), "users", kUsersMax);
  count("the combined set", set.roles.size(), "roles", kRolesMax);
  for (const auto& [name, user] : set.users) {
    const std::string who = DescribeUser(name);
    check_name(who, name);
    count(who, user.roles.size(), "roles", kRolesOfUserMax);
  }
  for (const auto& [name, role] : set.roles) {
    const std::string who = DescribeRole(name);
    check_name(who, name);
    count(who, role.permissions.size(), "permissions", kPermissionsOfRoleMax);
    for (const auto& [range, access] : role.permissions) {
      count(who, std::max(range.first.size(), range.second.size()), "bytes in a permission's key",
            kPermissionKeyBytesMax);
    }
  }
  return lines;
}

}  // namespace holdfast::ctl
