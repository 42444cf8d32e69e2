// AuthTables holds all users and roles in memory, as of one position in the Raft log. It is a value
// type: the apply thread modifies its own instance, and publishes immutable copies, which are
// cheap.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "base/certificate_id.h"
#include "base/ids.h"
#include "holdfast/auth.pb.h"
#include "server/rights/key_intervals.h"
#include "server/rights/shared_map.h"
#include "wire/net/caller.h"

namespace holdfast::server {

// The name of the user that must exist while auth is enabled, and of the role that may do
// everything.
inline constexpr std::string_view kRoot = "root";

using UserRecord = auth::v1::User;

// One permission of a role: read or write access, or both, to a key range.
struct KeyPermission {
  explicit KeyPermission(auth::v1::Permission given);
  auto range() const { return std::tie(record.key(), record.range_end()); }

  const auth::v1::Permission record;
  const std::string end;  // The exclusive end of the range, or empty if it has no upper bound.
};

// A role with its permissions. `readable` and `writable` are the unions of their key ranges.
struct AuthRole {
  using Permissions = std::vector<std::shared_ptr<const KeyPermission>>;
  // `head` is the role's own record, which has no permissions. REQUIRES: `sorted` is sorted by
  // range.
  AuthRole(auth::v1::Role head, Permissions sorted);

  const auth::v1::Role record;
  const Permissions permissions;
  KeyIntervals readable;
  KeyIntervals writable;
};

class AuthTables {
 public:
  AuthTables() { state.set_revision(1); }  // etcd also starts at 1.

  bool enabled() const { return state.enabled(); }
  // Returns true if there has never been a user or a role.
  bool never_modified() const { return state.revision() == 1; }
  // Returns true after a restore, until a member has proposed a new token signing key.
  bool lacks_token_key() const { return enabled() && state.token_key().empty(); }
  // Returns the password id that the user's tokens must carry. It is the auth revision at which the
  // password was last set or the tokens were last invalidated. Taking the maximum lets `auth
  // end-tokens --all` invalidate all tokens without rewriting every user (Auth T8).
  uint64_t PasswordId(const UserRecord& user) const {
    return std::max(user.password_id(), state.tokens_ended_at());
  }
  bool IsRevoked(const CallerCertificates& certificates) const {
    return certificates.own != 0 &&
           (revoked->contains(certificates.own) || revoked->contains(certificates.intermediate));
  }
  // These return null if there is no such user or role. A result is valid until this object is
  // changed or destroyed.
  const UserRecord* FindUser(uint64_t id) const { return users_by_id_.Find(id); }
  const UserRecord* FindUser(std::string_view name) const { return users_.Find(name); }
  const AuthRole* FindRole(std::string_view name) const { return roles_.Find(name); }
  const SharedMap<std::string_view, UserRecord>& users() const { return users_; }
  const SharedMap<std::string_view, AuthRole>& roles() const { return roles_; }
  // Both lists are sorted by name.
  std::vector<const UserRecord*> SortedUsers() const;
  std::vector<const AuthRole*> SortedRoles() const;

  // Returns true unless the granted role has been deleted since the grant. `role` must be
  // FindRole(grant.role()).
  bool IsGrantValid(const UserRecord::Grant& grant, const AuthRole* role) const;
  // Returns the names of the user's roles, sorted.
  std::vector<std::string> RolesOf(const UserRecord& user) const;
  bool HasRole(const UserRecord& user, std::string_view role) const;

  // Each Put adds a user or role, or replaces the one with the same name. `head` and `sorted` are
  // as in AuthRole's constructor. A replaced user must keep its id. Neither Put nor Erase changes
  // `state`.
  void Put(UserRecord user);
  void Put(auth::v1::Role head, AuthRole::Permissions sorted);
  // REQUIRES: the user exists.
  void EraseUser(std::string_view name);
  void EraseRole(std::string_view name) { roles_.Erase(name); }

  // Everything besides users and roles, such as the auth revision and the token signing key.
  auth::v1::State state;
  // The revoked certificates. A change replaces the set, and does not count as one of users or
  // roles.
  std::shared_ptr<const base::CertificateSet> revoked = std::make_shared<base::CertificateSet>();
  Index valid_from;  // In a published copy, the first log index whose data these tables apply to.

 private:
  SharedMap<std::string_view, UserRecord> users_;
  SharedMap<uint64_t, UserRecord> users_by_id_;
  SharedMap<std::string_view, AuthRole> roles_;
};

}  // namespace holdfast::server
