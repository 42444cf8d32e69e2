#include "client/mirror/guards.h"

#include <algorithm>
#include <cstdint>

#include <fmt/format.h>

#include "client/versions/version_store.h"

namespace holdfast::internal {
namespace {

size_t BytesWithout(const MirrorSnapshot& set, const SnapshotHistory::Keys& ignored,
                    const ApprovedChanges& excused = {}) {
  size_t bytes = set.bytes();
  for (const std::string& key : ignored) bytes -= BytesOf(set.Find(key)).value_or(0);
  for (const auto& [key, change] : excused) {
    if (ignored.contains(key)) continue;
    bytes += change.bytes.value_or(0);
    bytes -= BytesOf(set.Find(key)).value_or(0);
  }
  return bytes;
}

size_t KeysGone(const MirrorSnapshot& before, const MirrorSnapshot& after,
                const SnapshotHistory::Keys& ignored, const ApprovedChanges& excused,
                bool count_leased) {
  size_t gone = 0;
  VersionStore::Diff(before, after, SIZE_MAX,
                     [&](std::string_view key, const EntryView* was, const EntryView* is) {
                       if (excused.contains(key)) return;
                       if (was == nullptr) return;
                       if ((was->lease != 0 || was->expires != 0) && !count_leased) return;
                       if (is == nullptr && !ignored.contains(key)) ++gone;
                     });
  for (const auto& [key, change] : excused) {
    if (change.bytes.has_value() && !after.Find(key).has_value() && !ignored.contains(key)) ++gone;
  }
  return gone;
}

}  // namespace

double DeletedShareMax(const Policy& policy) {
  return (policy.hold_if_deletes() < 1 ? policy : Policy::FailStatic()).hold_if_deletes();
}

absl::Status CheckSize(const Policy& policy, const MirrorSnapshot& after) {
  if (after.bytes() <= policy.max_bytes()) return absl::OkStatus();
  return absl::ResourceExhaustedError(fmt::format("{} records with {} bytes exceed max_bytes ({})",
                                                  after.size(), after.bytes(), policy.max_bytes()));
}

absl::Status CheckChange(const Policy& policy, const MirrorSnapshot& before,
                         const MirrorSnapshot& after,
                         const std::set<std::string, std::less<>>& ignored,
                         const SnapshotHistory& held, absl::Duration now,
                         const ApprovedChanges& excused, bool other_history, bool store_is_empty) {
  const size_t bytes_served = BytesWithout(before, ignored);
  if (before.size() == 0 || bytes_served == 0) return absl::OkStatus();
  const size_t bytes_before = BytesWithout(before, ignored, excused);
  const size_t bytes_after = BytesWithout(after, ignored);
  const size_t measure = std::max({bytes_served, bytes_before, held.GrowthBaseline(now)});
  if (bytes_after > Policy::kGrowthGuardFloor &&
      static_cast<double>(bytes_after) > policy.hold_if_grows() * static_cast<double>(measure)) {
    return absl::FailedPreconditionError(
        fmt::format("it grows the data from {} to {} bytes (limit {} times)", bytes_before,
                    bytes_after, policy.hold_if_grows()));
  }
  const bool guards_deletes = policy.hold_if_deletes() < 1 && policy.always_guards_deletes();
  if (!guards_deletes && !other_history) return absl::OkStatus();
  const double share_max = DeletedShareMax(policy);
  // An auth prefix of a few users must be able to lose its last one at once.
  const bool emptied =
      (after.size() == 0 || store_is_empty) && policy.rule() == Policy::Rule::kFailStatic;
  const size_t keys_before = CountKeysWith(before, excused);
  const bool few = keys_before < Policy::kDeleteGuardFloor && !emptied;
  if (few && !other_history) return absl::OkStatus();
  // Keys with a lease are meant to go, but not by the store coming back empty.
  const size_t gone = KeysGone(before, after, ignored, excused, /*count_leased=*/other_history);
  const auto overridden = static_cast<size_t>(std::ranges::count_if(
      ignored, [&](const auto& key) { return before.Find(key).has_value(); }));
  if (few && gone + overridden < keys_before) return absl::OkStatus();
  const auto counted = static_cast<double>(few ? gone : keys_before);
  if (static_cast<double>(gone) > share_max * counted &&
      !held.MatchesRecentKeys(now, after, ignored)) {
    return absl::FailedPreconditionError(
        fmt::format("it deletes {} of {} keys (limit {:g} %)", gone, keys_before, 100 * share_max));
  }
  return absl::OkStatus();
}

}  // namespace holdfast::internal
