// All users and roles of an etcd or a Holdfast, in one form that can be compared.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace holdfast::ctl {

inline constexpr char kRootName[] = "root";  // of the user, and of the role

struct UserSet {
  struct Access {
    bool read = false;
    bool write = false;
    friend bool operator==(const Access&, const Access&) = default;
  };
  struct Role {
    // By key and end. None for role root, which may do everything.
    std::map<std::pair<std::string, std::string>, Access> permissions = {};
    uint64_t max_age_ms = 0;
    friend bool operator==(const Role&, const Role&) = default;
  };
  struct User {
    std::string hash = {};  // empty: no password opens it
    std::set<std::string> roles = {};
    bool no_password = false;  // and none can be set
    uint64_t max_age_ms = 0;
    friend bool operator==(const User&, const User&) = default;
  };

  std::map<std::string, User> users = {};
  std::map<std::string, Role> roles = {};
  bool enabled = false;
  bool has_limits = false;  // an etcd knows no max_age_ms
  friend bool operator==(const UserSet&, const UserSet&) = default;
};

// "user 'ann'", for messages.
std::string UserCalled(const std::string& name);
std::string RoleCalled(const std::string& name);

// Takes out what etcd holds, Holdfast refuses, and nobody gains a right without; returns a line on
// each, and on each user who is left without a password. To find empty passwords costs a bcrypt for
// each hash that is not in `sound`, to which the good ones are added.
std::vector<std::string> DropUnfit(UserSet* set, std::set<std::string>* sound);

// A line on each thing that is beyond Holdfast's limits.
std::vector<std::string> BeyondLimits(const UserSet& set);

}  // namespace holdfast::ctl
