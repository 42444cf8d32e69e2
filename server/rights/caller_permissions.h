// The permissions of one caller, according to one version of the auth tables. Every authorization
// decision is made here, both when a call arrives and when a write is applied. While auth is
// disabled, everything is permitted. The same holds for a request that a member makes on its own
// behalf.
//
// Each Check method returns OK, or the error to send to the caller. Construction is cheap: one
// lookup for the user, and one for each of its roles. Not thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "absl/container/inlined_vector.h"
#include "absl/status/status.h"
#include "absl/time/time.h"
#include "server/rights/accesses.h"
#include "server/rights/auth_tables.h"
#include "wire/net/caller.h"

namespace holdfast::server {

class CallerPermissions {
 public:
  // Age limits have no effect until SetAge is called, because applying a write must give the same
  // result on every member (Auth O2).
  CallerPermissions(std::shared_ptr<const AuthTables> tables, const Caller& caller);

  // Returns true if the user or one of its roles has an age limit, which restricts how stale a
  // member's auth tables may be when they are used.
  bool has_age_limit() const { return has_age_limit_; }
  // Sets an upper bound on how stale the tables are, or nullopt if that is unknown. Checks that
  // depend on a user or role whose age limit is exceeded then fail with UNAVAILABLE.
  void SetAge(std::optional<absl::Duration> age);
  // Denies everything, for a user on this member's deny list, a local file of users to lock out
  // (Auth O5).
  void DenyAll();

  const AuthTables& tables() const { return *tables_; }
  // Returns null if auth is disabled or the caller is not a user.
  const UserRecord* user() const { return user_; }
  // Returns true only if both objects give the same result for every check. It does not compare the
  // users, so use it only for two objects of the same caller.
  bool SameAs(const CallerPermissions& other) const;

  // Requires a valid user that is neither on the deny list nor beyond its age limit.
  const absl::Status& CheckUser() const { return user_status_; }
  // Like CheckUser, but also accepts a verified certificate that matches no user, as etcd does.
  // Monitoring probes often have only that.
  absl::Status CheckAuthenticated() const {
    return unknown_certificate_ ? absl::OkStatus() : user_status_;
  }
  // Requires the root role. The next two also accept the user `name`, or any user who has `role`.
  absl::Status CheckRoot() const;
  absl::Status CheckRootOrUser(std::string_view name) const;
  absl::Status CheckRootOrRole(std::string_view role) const;

  // Requires that the user's roles together permit this access to the whole range.
  absl::Status CheckKeys(AccessMode mode, storage::KeySpan keys) const;
  absl::Status CheckReadPrefix(std::string_view prefix) const;
  // ForEachPermitted visits each interval that one of the user's roles may use, with that role's
  // age limit, or 0 if it has none. An empty `end` means no upper bound. It visits nothing if
  // user() is null, even if everything is permitted, and it does not apply CheckUser.
  using IntervalVisitor =
      absl::FunctionRef<void(std::string_view begin, std::string_view end, uint64_t max_age_ms)>;
  void ForEachPermitted(AccessMode mode, IntervalVisitor visit) const;
  // Checks all keys that the request names. It does not check the keys attached to the request's
  // leases, which only the store knows: use CheckLease for those.
  template <class Request>
  absl::Status CheckRequest(const Request& request) const {
    absl::Status verdict = user_status_;
    if (!verdict.ok() || allows_all_) return verdict;
    VisitAccesses(request, [&](const KeyAccess& access) {
      verdict = CheckKeys(access.mode, access.keys);
      return verdict.ok();
    });
    return verdict;
  }
  // Checks all keys attached to `lease` in `store`, which is a View or a Writer of the MVCC store.
  // It may also return an error of the store.
  template <class Store>
  absl::Status CheckLease(AccessMode mode, int64_t lease, const Store& store) const {
    return CheckEachKey(mode, [&](std::string_view from, std::string_view end, auto* first) {
      return store.ScanLeaseKeys(lease, from, end, [first](std::string_view key) {
        first->emplace(key);
        return false;
      });
    });
  }

 private:
  struct GrantedRole {
    const AuthRole* role = nullptr;  // Null for the root role if that was never created.
    bool is_root = false;
    bool too_old = false;
    const KeyIntervals& keys(AccessMode mode) const {
      return mode == AccessMode::kRead ? role->readable : role->writable;
    }
    bool operator==(const GrantedRole&) const = default;
  };
  enum class RoleFilter { kWithinAgeLimit, kAllRoles };
  using FirstKeyIn = absl::FunctionRef<absl::Status(std::string_view from, std::string_view end,
                                                    std::optional<std::string>* first)>;

  absl::Status FindUser(const Caller& caller);
  // Visits the intervals that the roles permit: one set per role, or their union once building it
  // has become cheaper. REQUIRES: `filter` does not select the root role.
  template <class Visit>
  void ForEachIntervals(AccessMode mode, RoleFilter filter, Visit visit) const;
  // Returns a key up to which access is permitted at least, starting at `key`. Returns nullopt if
  // `key` itself is not permitted.
  std::optional<std::string_view> PermittedEnd(AccessMode mode, std::string_view key,
                                               RoleFilter filter) const;
  bool Covers(AccessMode mode, storage::KeySpan keys, RoleFilter filter) const;
  absl::Status CheckEachKey(AccessMode mode, FirstKeyIn first_in) const;
  absl::Status TooOldError() const;

  std::shared_ptr<const AuthTables> tables_;
  const UserRecord* user_ = nullptr;
  absl::InlinedVector<GrantedRole, 4> roles_;
  // The constructor adds one for each permission, which approximates the cost of building a union.
  mutable int64_t lookups_before_union_ = 64;
  mutable std::map<std::pair<AccessMode, RoleFilter>, KeyIntervals> unions_;
  absl::Status user_status_;
  std::optional<absl::Duration> age_;
  bool allows_all_ = false;  // Applies only if user_status_ is OK.
  bool has_age_limit_ = false;
  bool unknown_certificate_ = false;
};

}  // namespace holdfast::server
