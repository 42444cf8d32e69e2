#include "server/rights/caller_permissions.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>

#include "base/prefix_end.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

Rights::Rights(std::shared_ptr<const AuthTables> tables, const Caller& caller)
    : tables_(std::move(tables)),
      everything_(!tables_->enabled() || caller.kind == Caller::Kind::kMember) {
  if (everything_) return;
  standing_ = FindUser(caller);
  if (user_ == nullptr) return;
  limited_ = user_->max_age_ms() != 0;
  for (const UserRecord::Grant& grant : user_->grants()) {
    const AuthRole* const role = tables_->FindRole(grant.role());
    if (!tables_->Counts(grant, role)) continue;
    roles_.push_back({.role = role, .is_root = grant.role() == kRoot});
    everything_ |= roles_.back().is_root;
    if (role == nullptr) continue;
    limited_ |= role->record.max_age_ms() != 0;
    lookups_before_union_ += std::ssize(role->permissions);
  }
}

absl::Status Rights::FindUser(const Caller& caller) {
  if (caller.kind == Caller::Kind::kNobody) return ErrUserEmpty();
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

void Rights::SetAge(std::optional<absl::Duration> age) {
  if (!limited_) return;
  age_ = age;
  unions_.clear();
  const auto beyond = [&age](uint64_t limit_ms) {
    if (limit_ms == 0) return false;
    return !age.has_value() || absl::ToDoubleMilliseconds(*age) > static_cast<double>(limit_ms);
  };
  if (beyond(user_->max_age_ms())) standing_.Update(TooOld());
  for (HeldRole& held : roles_) {
    held.too_old = held.role != nullptr && beyond(held.role->record.max_age_ms());
    if (held.is_root && held.too_old) everything_ = false;
  }
}

void Rights::Deny() { standing_ = ErrPermissionDenied(); }

// Never reports "permission denied", which would mean that the permission was revoked (Auth O3).
absl::Status Rights::TooOld() const {
  const std::string age = age_.has_value()
                              ? fmt::format("{} ms old", absl::ToInt64Milliseconds(*age_) + 1)
                              : "of unknown age";
  return ErrRightsTooOld(
      fmt::format("this member's users and roles are {}, which exceeds the age limit of the "
                  "request or of the user's role",
                  age));
}

bool Rights::SameAs(const Rights& other) const {
  return standing_.code() == other.standing_.code() && everything_ == other.everything_ &&
         roles_ == other.roles_;
}

absl::Status Rights::AsRoot() const {
  if (unknown_certificate_) return ErrUserNotFound();
  if (!standing_.ok() || everything_) return standing_;
  return std::ranges::any_of(roles_, &HeldRole::is_root) ? TooOld() : ErrPermissionDenied();
}

absl::Status Rights::AsRootOrUser(std::string_view name) const {
  return user_ != nullptr && user_->name() == name ? standing_ : AsRoot();
}

absl::Status Rights::AsRootOrHolder(std::string_view role) const {
  return user_ != nullptr && tables_->Holds(*user_, role) ? standing_ : AsRoot();
}

template <class Visit>
void Rights::ForEachIntervals(Use use, Counting counting, Visit visit) const {
  const auto each_role = [&](auto take) {
    for (const HeldRole& held : roles_) {
      if (!held.too_old || counting == Counting::kAllRoles) take(held.keys(use));
    }
  };
  lookups_before_union_ -= std::ssize(roles_);
  if (roles_.size() < 2 || lookups_before_union_ > 0) return each_role(visit);
  const auto [it, is_new] = unions_.try_emplace({use, counting});
  if (is_new) {
    std::vector<const KeyIntervals*> parts;
    each_role([&parts](const KeyIntervals& keys) { parts.push_back(&keys); });
    it->second = KeyIntervals::UnionOf(parts);
  }
  visit(it->second);
}

std::optional<std::string_view> Rights::Reach(Use use, std::string_view key,
                                              Counting counting) const {
  std::optional<std::string_view> reach;
  ForEachIntervals(use, counting, [&](const KeyIntervals& keys) {
    const std::optional<std::string_view> end = keys.EndAround(key);
    if (end.has_value()) reach = reach.has_value() ? KeyIntervals::Later(*reach, *end) : *end;
  });
  return reach;
}

// Walks from the end of one role's interval into the next role's (Auth P1). An empty range ends at
// the first step, so it is treated as its first key.
bool Rights::Covers(Use use, storage::KeySpan keys, Counting counting) const {
  using Kind = storage::KeySpan::Kind;
  for (std::string_view at = keys.begin.empty() ? storage::KeySpan::kZero : keys.begin;;) {
    const std::optional<std::string_view> reach = Reach(use, at, counting);
    if (!reach.has_value()) return false;
    if (keys.kind == Kind::kSingle || *reach == KeyIntervals::kOpen) return true;
    if (keys.kind == Kind::kBounded && keys.end <= *reach) return true;
    at = *reach;
  }
}

absl::Status Rights::OverKeys(Use use, storage::KeySpan keys) const {
  if (!standing_.ok() || everything_ || Covers(use, keys, Counting::kYoungRoles)) return standing_;
  const bool once = limited_ && (std::ranges::any_of(roles_, &HeldRole::is_root) ||
                                 Covers(use, keys, Counting::kAllRoles));
  return once ? TooOld() : ErrPermissionDenied();
}

absl::Status Rights::ToReadPrefix(std::string_view prefix) const {
  return OverKeys(Use::kRead, storage::KeySpan::Of(prefix, base::PrefixEnd(prefix)));
}

void Rights::ForEachReadable(ReadableVisitor visit) const {
  for (const HeldRole& held : roles_) {
    const uint64_t max_age_ms = held.role != nullptr ? held.role->record.max_age_ms() : 0;
    if (held.is_root) {
      visit(storage::KeySpan::kZero, KeyIntervals::kOpen, max_age_ms);
      continue;
    }
    held.keys(Use::kRead).ForEach([&](std::string_view begin, std::string_view end) {
      visit(begin, end, max_age_ms);
    });
  }
}

// Scans only the gaps between the permitted intervals, so the lease's current and deleted keys
// inside those intervals cost nothing. If there are many gaps, it uses the lease's next key to skip
// to the next gap that needs a scan.
absl::Status Rights::OverEachKey(Use use, FirstKeyIn first_in) const {
  constexpr int kGapsOneByOne = 16;
  if (!standing_.ok() || everything_) return standing_;
  std::string at(storage::KeySpan::kZero);
  for (int gaps = 0;; ++gaps) {
    while (const auto reach = Reach(use, at, Counting::kYoungRoles)) {
      if (*reach == KeyIntervals::kOpen) return absl::OkStatus();
      at = *reach;
    }
    std::string_view end = KeyIntervals::kOpen;
    if (gaps < kGapsOneByOne) {
      ForEachIntervals(use, Counting::kYoungRoles, [&](const KeyIntervals& keys) {
        const std::string_view begin = keys.BeginBehind(at);
        if (KeyIntervals::Later(begin, end) == end) end = begin;
      });
    }
    std::optional<std::string> key;
    absl::Status status = first_in(at, end, &key);
    if (key.has_value()) status.Update(OverKeys(use, storage::KeySpan::Of(*key, "")));
    if (!status.ok() || (!key.has_value() && end == KeyIntervals::kOpen)) return status;
    at = key.value_or(std::string(end));
  }
}

}  // namespace holdfast::server
