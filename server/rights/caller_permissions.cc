#include "server/rights/caller_permissions.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>

#include "base/prefix_end.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

CallerPermissions::CallerPermissions(std::shared_ptr<const AuthTables> tables, const Caller& caller)
    : tables_(std::move(tables)),
      allows_all_(!tables_->enabled() || caller.kind == Caller::Kind::kMember) {
  if (allows_all_) return;
  user_status_ = FindUser(caller);
  if (user_ == nullptr) return;
  has_age_limit_ = user_->max_age_ms() != 0;
  for (const UserRecord::Grant& grant : user_->grants()) {
    const AuthRole* const role = tables_->FindRole(grant.role());
    if (!tables_->IsGrantValid(grant, role)) continue;
    roles_.push_back({.role = role, .is_root = grant.role() == kRoot});
    allows_all_ |= roles_.back().is_root;
    if (role == nullptr) continue;
    has_age_limit_ |= role->record.max_age_ms() != 0;
    lookups_before_union_ += std::ssize(role->permissions);
  }
}

absl::Status CallerPermissions::FindUser(const Caller& caller) {
  if (caller.kind == Caller::Kind::kAnonymous) return ErrUserEmpty();
  unknown_certificate_ = caller.kind == Caller::Kind::kUnknownCertificate;
  if (unknown_certificate_ || caller.kind == Caller::Kind::kDeniedUser)
    return ErrPermissionDenied();
  const UserRecord* const user = tables_->FindUser(caller.user_id);
  if (caller.kind != Caller::Kind::kUser || user == nullptr ||
      (caller.password_id != 0 && caller.password_id != tables_->PasswordId(*user))) {
    return ErrInvalidAuthToken();
  }
  user_ = user;
  return absl::OkStatus();
}

void CallerPermissions::SetAge(std::optional<absl::Duration> age) {
  if (!has_age_limit_) return;
  age_ = age;
  unions_.clear();
  const auto beyond = [&age](uint64_t limit_ms) {
    if (limit_ms == 0) return false;
    return !age.has_value() || absl::ToDoubleMilliseconds(*age) > static_cast<double>(limit_ms);
  };
  if (beyond(user_->max_age_ms())) user_status_.Update(TooOldError());
  for (GrantedRole& granted : roles_) {
    granted.too_old = granted.role != nullptr && beyond(granted.role->record.max_age_ms());
    if (granted.is_root && granted.too_old) allows_all_ = false;
  }
}

void CallerPermissions::DenyAll() { user_status_ = ErrPermissionDenied(); }

// Never reports "permission denied", which would mean that the permission was revoked (Auth O3).
absl::Status CallerPermissions::TooOldError() const {
  const std::string age = age_.has_value()
                              ? fmt::format("{} ms old", absl::ToInt64Milliseconds(*age_) + 1)
                              : "of unknown age";
  return ErrRightsTooOld(
      fmt::format("this member's users and roles are {}, which exceeds the maximum age of the "
                  "request or of the user's role",
                  age));
}

bool CallerPermissions::SameAs(const CallerPermissions& other) const {
  return user_status_.code() == other.user_status_.code() && allows_all_ == other.allows_all_ &&
         roles_ == other.roles_;
}

absl::Status CallerPermissions::CheckRoot() const {
  if (unknown_certificate_) return ErrUserNotFound();
  if (!user_status_.ok() || allows_all_) return user_status_;
  return std::ranges::any_of(roles_, &GrantedRole::is_root) ? TooOldError() : ErrPermissionDenied();
}

absl::Status CallerPermissions::CheckRootOrUser(std::string_view name) const {
  return user_ != nullptr && user_->name() == name ? user_status_ : CheckRoot();
}

absl::Status CallerPermissions::CheckRootOrRole(std::string_view role) const {
  return user_ != nullptr && tables_->HasRole(*user_, role) ? user_status_ : CheckRoot();
}

template <class Visit>
void CallerPermissions::ForEachIntervals(AccessMode mode, RoleFilter filter, Visit visit) const {
  const auto each_role = [&](auto take) {
    for (const GrantedRole& granted : roles_) {
      if (!granted.too_old || filter == RoleFilter::kAllRoles) take(granted.keys(mode));
    }
  };
  lookups_before_union_ -= std::ssize(roles_);
  if (roles_.size() < 2 || lookups_before_union_ > 0) return each_role(visit);
  const auto [it, is_new] = unions_.try_emplace({mode, filter});
  if (is_new) {
    std::vector<const KeyIntervals*> parts;
    each_role([&parts](const KeyIntervals& keys) { parts.push_back(&keys); });
    it->second = KeyIntervals::UnionOf(parts);
  }
  visit(it->second);
}

std::optional<std::string_view> CallerPermissions::PermittedEnd(AccessMode mode,
                                                                std::string_view key,
                                                                RoleFilter filter) const {
  std::optional<std::string_view> permitted_end;
  ForEachIntervals(mode, filter, [&](const KeyIntervals& keys) {
    const std::optional<std::string_view> end = keys.EndOfIntervalAt(key);
    if (end.has_value())
      permitted_end = permitted_end.has_value() ? KeyIntervals::MaxEnd(*permitted_end, *end) : *end;
  });
  return permitted_end;
}

// Walks from the end of one role's interval into the next role's (Auth P1). An empty range ends at
// the first step, so it is treated as its first key.
bool CallerPermissions::Covers(AccessMode mode, storage::KeySpan keys, RoleFilter filter) const {
  using Kind = storage::KeySpan::Kind;
  for (std::string_view at = keys.begin.empty() ? storage::KeySpan::kZero : keys.begin;;) {
    const std::optional<std::string_view> permitted_end = PermittedEnd(mode, at, filter);
    if (!permitted_end.has_value()) return false;
    if (keys.kind == Kind::kSingle || *permitted_end == KeyIntervals::kUnbounded) return true;
    if (keys.kind == Kind::kBounded && keys.end <= *permitted_end) return true;
    at = *permitted_end;
  }
}

absl::Status CallerPermissions::CheckKeys(AccessMode mode, storage::KeySpan keys) const {
  if (!user_status_.ok() || allows_all_ || Covers(mode, keys, RoleFilter::kWithinAgeLimit))
    return user_status_;
  const bool only_too_old = has_age_limit_ && (std::ranges::any_of(roles_, &GrantedRole::is_root) ||
                                               Covers(mode, keys, RoleFilter::kAllRoles));
  return only_too_old ? TooOldError() : ErrPermissionDenied();
}

absl::Status CallerPermissions::CheckReadPrefix(std::string_view prefix) const {
  return CheckKeys(AccessMode::kRead, storage::KeySpan::Of(prefix, base::PrefixEnd(prefix)));
}

void CallerPermissions::ForEachPermitted(AccessMode mode, IntervalVisitor visit) const {
  for (const GrantedRole& granted : roles_) {
    const uint64_t max_age_ms = granted.role != nullptr ? granted.role->record.max_age_ms() : 0;
    if (granted.is_root) {
      visit(storage::KeySpan::kZero, KeyIntervals::kUnbounded, max_age_ms);
    } else if (granted.role != nullptr) {
      granted.keys(mode).ForEach(
          [&](std::string_view begin, std::string_view end) { visit(begin, end, max_age_ms); });
    }
  }
}

// Scans only the gaps between the permitted intervals, so the lease's current and deleted keys
// inside those intervals cost nothing. If there are many gaps, it uses the lease's next key to skip
// to the next gap that needs a scan.
absl::Status CallerPermissions::CheckEachKey(AccessMode mode, FirstKeyIn first_in) const {
  constexpr int kGapsOneByOne = 16;
  if (!user_status_.ok() || allows_all_) return user_status_;
  std::string at(storage::KeySpan::kZero);
  for (int gaps = 0;; ++gaps) {
    while (const auto permitted_end = PermittedEnd(mode, at, RoleFilter::kWithinAgeLimit)) {
      if (*permitted_end == KeyIntervals::kUnbounded) return absl::OkStatus();
      at = *permitted_end;
    }
    std::string_view end = KeyIntervals::kUnbounded;
    if (gaps < kGapsOneByOne) {
      ForEachIntervals(mode, RoleFilter::kWithinAgeLimit, [&](const KeyIntervals& keys) {
        const std::string_view begin = keys.NextBeginAfter(at);
        if (KeyIntervals::MaxEnd(begin, end) == end) end = begin;
      });
    }
    std::optional<std::string> key;
    absl::Status status = first_in(at, end, &key);
    if (key.has_value()) status.Update(CheckKeys(mode, storage::KeySpan::Of(*key, "")));
    if (!status.ok() || (!key.has_value() && end == KeyIntervals::kUnbounded)) return status;
    at = key.value_or(std::string(end));
  }
}

}  // namespace holdfast::server
