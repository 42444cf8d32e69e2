#include "agent/store/permission_cache.h"

#include <algorithm>
#include <string_view>

#include "wire/etcd/etcd_errors.h"

namespace holdfast::agent {
namespace {

// The results of two healthy members differ in their age by about this much.
constexpr absl::Duration kAgeTolerance = absl::Milliseconds(250);

bool IsBeyond(uint64_t limit_ms, absl::Duration age) {
  return limit_ms != 0 && absl::ToDoubleMilliseconds(age) > static_cast<double>(limit_ms);
}

bool Covers(const v1::Readable& readable, absl::Duration age, const KeySpan& keys) {
  std::string_view reach = keys.begin;
  for (const v1::Readable::Interval& interval : readable.intervals()) {
    if (interval.begin() > reach) return false;
    if (IsBeyond(interval.max_age_ms(), age)) continue;
    if (interval.end().empty()) return true;
    reach = std::max<std::string_view>(reach, interval.end());
    if (reach > keys.begin && !keys.unbounded() && reach >= keys.end) return true;
  }
  return false;
}

// Returns true if `result` should replace `known`. A lagging or partitioned member must not bring
// back a permission that another member has reported as revoked.
bool Supersedes(const AuthResult& result, const AuthResult& known) {
  if (!result.rejection.ok() || IsProvenLater(result.freshness, known.arrival)) return true;
  if (!known.rejection.ok()) return false;
  if (result.version() != 0 && known.version() != 0) return result.version() >= known.version();
  return ProvenAge(result.freshness, result.arrival) <=
         ProvenAge(known.freshness, result.arrival) + kAgeTolerance;
}

}  // namespace

absl::Status MayRead(const v1::WhoAmIResponse& permissions, absl::Duration age,
                     const KeySpan& keys) {
  if (!permissions.auth_enabled()) return absl::OkStatus();
  return MayRead(permissions.max_age_ms(), permissions.readable(), age, keys);
}

absl::Status MayRead(uint64_t max_age_ms, const v1::Readable& readable, absl::Duration age,
                     const KeySpan& keys) {
  const bool is_recent = !IsBeyond(max_age_ms, age);
  if (is_recent && Covers(readable, age, keys)) return absl::OkStatus();
  if (is_recent && !Covers(readable, absl::ZeroDuration(), keys)) {
    return server::ErrPermissionDenied();
  }
  return server::ErrRightsTooOld(
      "this agent's copy of the caller's permissions is older than the limit of the user or its "
      "role");
}

absl::Duration ProvenAge(const internal::Claim& claim, const base::ClockSample& now) {
  if (claim.proof != Proof::kProven) return absl::InfiniteDuration();
  return claim.extra + base::Elapsed(claim.at, now);
}

bool IsProvenLater(const internal::Claim& claim, const base::ClockSample& time) {
  return claim.proof == Proof::kProven &&
         absl::Nanoseconds(claim.at.boot_ns - time.boot_ns) > claim.extra;
}

AuthEra PermissionCache::RecordStore(uint64_t incarnation, const AuthResult& result) {
  AuthEra era = EraOf(incarnation);
  if (result.version() == 0) return era;
  if (const auto known = stores_.find(era); known != stores_.end()) {
    AuthResult& state = known->second;
    if (result.version() == state.version()) {
      if (ProvenAge(result.freshness, result.arrival) <
          ProvenAge(state.freshness, result.arrival)) {
        state.freshness = result.freshness;
      }
      return era;
    }
    if (result.version() < state.version()) {
      if (!IsProvenLater(result.freshness, state.arrival)) return era;  // That member lags.
      ++era.rollbacks;
    }
  }
  AuthResult& state = stores_[era] = {.freshness = result.freshness, .arrival = result.arrival};
  state.permissions.set_auth_version(result.version());
  changed_(nullptr, era, &state);
  return era;
}

void PermissionCache::RecordToken(const std::string& digest, const AuthEra& era,
                                  AuthResult result) {
  const TokenEntry* const entry = Find(digest);
  // Invalid tokens, which any caller can make up, must not evict those of real callers.
  if (entry == nullptr && !result.rejection.ok()) return;
  result.permissions.clear_header();
  if (result.permissions.has_readable()) {
    auto& intervals = *result.permissions.mutable_readable()->mutable_intervals();
    std::stable_sort(intervals.pointer_begin(), intervals.pointer_end(),
                     [](const auto* a, const auto* b) { return a->begin() < b->begin(); });
  }
  bool has_changed = true;
  if (entry != nullptr && entry->results.contains(era)) {
    const AuthResult& known = entry->results.at(era);
    if (!Supersedes(result, known)) return;
    has_changed = result.rejection != known.rejection ||
                  result.permissions.SerializeAsString() != known.permissions.SerializeAsString();
  }
  const TokenEntry& updated = RestoreToken(digest, era, std::move(result));
  if (has_changed) changed_(&updated, era, &updated.results.at(era));
}

void PermissionCache::RestoreStore(const AuthEra& era, AuthResult result) {
  stores_[era] = std::move(result);
}

TokenEntry& PermissionCache::RestoreToken(const std::string& digest, const AuthEra& era,
                                          AuthResult result) {
  TokenEntry* entry = Find(digest);
  if (entry == nullptr) {
    if (entries_.size() == kCachedTokensMax) {
      const TokenEntry oldest = entries_.back();
      for (const auto& [its_era, cached] : oldest.results) Forget(oldest.digest, its_era);
    }
    entry = &entries_.emplace_front(TokenEntry{.digest = digest});
    by_digest_[digest] = entries_.begin();
  }
  if (entry->results.size() == kErasPerTokenMax && !entry->results.contains(era)) {
    const auto arrival = [](const auto& cached) { return cached.second.arrival.boot_ns; };
    Forget(digest, AuthEra(std::ranges::min_element(entry->results, {}, arrival)->first));
  }
  entry->results[era] = std::move(result);
  return *entry;
}

void PermissionCache::Forget(const std::string& digest, const AuthEra& era) {
  const auto found = by_digest_.find(digest);
  if (found == by_digest_.end() || found->second->results.erase(era) == 0) return;
  changed_(&*found->second, era, nullptr);
  if (!found->second->results.empty()) return;
  entries_.erase(found->second);
  by_digest_.erase(found);
}

AuthEra PermissionCache::EraOf(uint64_t incarnation) const {
  AuthEra newest = {incarnation};
  while (stores_.contains({incarnation, newest.rollbacks + 1})) ++newest.rollbacks;
  return newest;
}

const AuthResult* PermissionCache::StateOf(const AuthEra& era) const {
  const auto found = stores_.find(era);
  return found == stores_.end() ? nullptr : &found->second;
}

TokenEntry* PermissionCache::Find(const std::string& digest) {
  const auto found = by_digest_.find(digest);
  return found == by_digest_.end() ? nullptr : &*found->second;
}

TokenEntry* PermissionCache::Use(const std::string& digest) {
  const auto found = by_digest_.find(digest);
  if (found == by_digest_.end()) return nullptr;
  entries_.splice(entries_.begin(), entries_, found->second);
  return &entries_.front();
}

absl::Status PermissionCache::Authorize(const AuthEra& era, const AuthResult& result,
                                        const KeySpan& keys, const base::ClockSample& now) const {
  if (!result.rejection.ok()) return result.rejection;
  absl::Duration age = ProvenAge(result.freshness, now);
  const AuthResult* const state = StateOf(era);
  if (state != nullptr && state->version() == result.version()) {
    age = std::min(age, ProvenAge(state->freshness, now));
  }
  return MayRead(result.permissions, age, keys);
}

}  // namespace holdfast::agent
