// Holds all users and roles of an etcd or Holdfast cluster, in a common form that can be compared.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace holdfast::ctl {

inline constexpr char kRootName[] = "root";  // The name of both the user and the role.

struct UserSet {
  struct Access {
    bool read = false;
    bool write = false;
    friend bool operator==(const Access&, const Access&) = default;
  };
  struct Role {
    // Indexed by key and range end. Empty for the role root, which may do everything.
    std::map<std::pair<std::string, std::string>, Access> permissions = {};
    uint64_t max_age_ms = 0;  // See `has_limits`. 0 means no limit.
    friend bool operator==(const Role&, const Role&) = default;
  };
  struct User {
    std::string hash = {};  // The password hash. If empty, no password works.
    std::set<std::string> roles = {};
    bool no_password = false;  // The user has no password, and none can be set.
    uint64_t max_age_ms = 0;   // See `has_limits`. 0 means no limit.
    friend bool operator==(const User&, const User&) = default;
  };

  std::map<std::string, User> users = {};
  std::map<std::string, Role> roles = {};
  // Whether auth is on.
  bool enabled = false;
  // Whether the cluster supports `max_age_ms`, which limits how long a member without a quorum
  // honours a user or a role. etcd does not.
  bool has_limits = false;
  friend bool operator==(const UserSet&, const UserSet&) = default;
};

// These return a name for messages, such as "user 'ann'".
std::string DescribeUser(const std::string& name);
std::string DescribeRole(const std::string& name);

// Removes what etcd can store but Holdfast rejects, where that gives no user more access. Returns a
// message for each removal, and for each user who is left without a password. Detecting empty
// passwords costs one bcrypt for each hash that is not in `valid_hashes`, to which the good hashes
// are added.
std::vector<std::string> DropUnsupportedAuth(UserSet* set, std::set<std::string>* valid_hashes);

// Returns a message for each part of `set` that exceeds Holdfast's limits.
std::vector<std::string> ListExceededLimits(const UserSet& set);

}  // namespace holdfast::ctl
