// All users and roles at one place of the log, in memory. A value: the apply thread changes its
// own, and publishes copies, which are cheap and never change.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "base/ids.h"
#include "holdfast/auth.pb.h"
#include "server/rights/key_intervals.h"
#include "server/rights/shared_map.h"

namespace holdfast::server {

// The user that auth cannot be on without, and the role that may do everything.
inline constexpr std::string_view kRoot = "root";

using UserRecord = auth::v1::User;

struct KeyPermission {
  explicit KeyPermission(auth::v1::Permission given);
  auto range() const { return std::tie(record.key(), record.range_end()); }

  const auth::v1::Permission record;
  const std::string end;  // as KeyIntervals takes it
};

struct AuthRole {
  using Permissions = std::vector<std::shared_ptr<const KeyPermission>>;
  // REQUIRES: sorted by range.
  AuthRole(auth::v1::Role head, Permissions sorted);

  const auth::v1::Role record;
  const Permissions permissions;
  KeyIntervals readable;
  KeyIntervals writable;
};

class AuthTables {
 public:
  AuthTables() { state.set_revision(1); }  // as etcd begins

  bool enabled() const { return state.enabled(); }
  bool untouched() const { return state.revision() == 1; }  // there never was a user or a role
  bool lacks_token_key() const {
    return enabled() && state.token_key().empty();
  }  // after a restore
  // What the user's tokens must name. Ending all tokens need not rewrite every user (Auth T8).
  uint64_t PasswordId(const UserRecord& user) const {
    return std::max(user.password_id(), state.tokens_ended_at());
  }
  const UserRecord* FindUser(uint64_t id) const { return users_by_id_.Find(id); }
  const UserRecord* FindUser(std::string_view name) const { return users_.Find(name); }
  const AuthRole* FindRole(std::string_view name) const { return roles_.Find(name); }
  const SharedMap<std::string_view, UserRecord>& users() const { return users_; }
  const SharedMap<std::string_view, AuthRole>& roles() const { return roles_; }
  // By name.
  std::vector<const UserRecord*> SortedUsers() const;
  std::vector<const AuthRole*> SortedRoles() const;

  // Whether its role was not deleted since. `role`: FindRole of its name.
  bool Counts(const UserRecord::Grant& grant, const AuthRole* role) const;
  // Sorted.
  std::vector<std::string> RolesOf(const UserRecord& user) const;
  bool Holds(const UserRecord& user, std::string_view role) const;

  void Put(UserRecord user);
  void Put(auth::v1::Role head, AuthRole::Permissions sorted);
  // REQUIRES: there is one.
  void EraseUser(std::string_view name);
  void EraseRole(std::string_view name) { roles_.Erase(name); }

  auth::v1::State state;
  Index since;  // of a published copy: it goes with the data from this index on

 private:
  SharedMap<std::string_view, UserRecord> users_;
  SharedMap<uint64_t, UserRecord> users_by_id_;
  SharedMap<std::string_view, AuthRole> roles_;
};

}  // namespace holdfast::server
