// What one caller may do, by one state of the tables. Every yes and every no comes from here, at
// the doors and at apply. While auth is off all is permitted.
//
// Each question is answered OK, or with what the caller is told. Cheap to make: a lookup for the
// user, and one for each of its roles. Threads: one at a time.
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
#include "wire/caller.h"

namespace holdfast::server {

class Rights {
 public:
  // No limit on an age counts before SetAge: apply must come out alike on every member (Auth O2).
  Rights(std::shared_ptr<const AuthTables> tables, const Caller& caller);

  // Whether the user or one of its roles has such a limit.
  bool limited() const { return limited_; }
  // How old the tables are at most; nullopt: unknown.
  void SetAge(std::optional<absl::Duration> age);
  // Auth O5: nothing is permitted.
  void Deny();

  const AuthTables& tables() const { return *tables_; }
  // Null: auth is off, or the caller is none.
  const UserRecord* user() const { return user_; }
  // True: both give the same answer to every question.
  bool SameAs(const Rights& other) const;

  const absl::Status& AsUser() const { return standing_; }
  // A verified certificate is enough too, as in etcd: probes have one, and no user.
  absl::Status AsKnown() const { return unknown_certificate_ ? absl::OkStatus() : standing_; }
  absl::Status AsRoot() const;
  absl::Status AsRootOrUser(std::string_view name) const;
  absl::Status AsRootOrHolder(std::string_view role) const;

  absl::Status OverKeys(Use use, storage::KeySpan keys) const;
  absl::Status ToReadPrefix(std::string_view prefix) const;
  // What each of the user's roles lets it read, with that role's limit on the age; 0: none.
  using ReadableVisitor =
      absl::FunctionRef<void(std::string_view begin, std::string_view end, uint64_t max_age_ms)>;
  void ForEachReadable(ReadableVisitor visit) const;
  // The keys that it names. What its leases hold, only a store knows.
  template <class Request>
  absl::Status Over(const Request& request) const {
    absl::Status verdict = standing_;
    if (!verdict.ok() || everything_) return verdict;
    VisitAccesses(request, [&](const KeyAccess& access) {
      verdict = OverKeys(access.use, access.keys);
      return verdict.ok();
    });
    return verdict;
  }
  // All keys that are attached to it in `store`, a View or a Writer; or that one's error.
  template <class Store>
  absl::Status OverLease(Use use, int64_t lease, const Store& store) const {
    return OverEachKey(use, [&](std::string_view from, std::string_view end, auto* first) {
      return store.ScanLeaseKeys(lease, from, end, [first](std::string_view key) {
        first->emplace(key);
        return false;
      });
    });
  }

 private:
  struct HeldRole {
    const AuthRole* role = nullptr;  // null: root, which was never added
    bool is_root = false;
    bool too_old = false;
    const KeyIntervals& keys(Use use) const {
      return use == Use::kRead ? role->readable : role->writable;
    }
    bool operator==(const HeldRole&) const = default;
  };
  enum class Counting { kYoungRoles, kAllRoles };
  using FirstKeyIn = absl::FunctionRef<absl::Status(std::string_view from, std::string_view end,
                                                    std::optional<std::string>* first)>;

  absl::Status FindUser(const Caller& caller);
  // What the roles permit: each by itself, or all as one once that has become cheaper.
  // REQUIRES: root is not among those that count.
  template <class Visit>
  void ForEachIntervals(Use use, Counting counting, Visit visit) const;
  // How far the right on `key` goes on at least; nullopt: there is none.
  std::optional<std::string_view> Reach(Use use, std::string_view key, Counting counting) const;
  bool Covers(Use use, storage::KeySpan keys, Counting counting) const;
  absl::Status OverEachKey(Use use, FirstKeyIn first_in) const;
  absl::Status TooOld() const;

  std::shared_ptr<const AuthTables> tables_;
  const UserRecord* user_ = nullptr;
  absl::InlinedVector<HeldRole, 4> roles_;
  mutable int64_t lookups_before_union_ = 64;  // and one for each permission: about its price
  mutable std::map<std::pair<Use, Counting>, KeyIntervals> unions_;
  absl::Status standing_;
  std::optional<absl::Duration> age_;
  bool everything_ = false;  // if standing_ is OK
  bool limited_ = false;
  bool unknown_certificate_ = false;
};

}  // namespace holdfast::server
