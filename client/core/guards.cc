#include "client/core/guards.h"

#include <algorithm>
#include <cstdint>
#include <map>

#include <fmt/format.h>

#include "client/versions/version_store.h"
#include "protocol/reasons.h"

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
                       if (IsTemporary(*was) && !count_leased) return;
                       if (is == nullptr && !ignored.contains(key)) ++gone;
                     });
  for (const auto& [key, change] : excused) {
    if (change.bytes.has_value() && !after.Find(key).has_value() && !ignored.contains(key)) ++gone;
  }
  return gone;
}

bool GrowsTooMuch(const Policy& policy, size_t before, size_t after) {
  return before > 0 && after > Policy::kGrowthGuardFloor &&
         static_cast<double>(after) > policy.hold_if_grows() * static_cast<double>(before);
}

bool DeletesTooMuch(const Policy& policy, double keys, double deleted) {
  return policy.always_guards_deletes() && keys >= Policy::kDeleteGuardFloor &&
         deleted > policy.hold_if_deletes() * keys;
}

struct PrefixTotals {
  size_t keys = 0;
  size_t bytes = 0;

  void Replace(std::optional<size_t> before, std::optional<size_t> after) {
    keys = keys + (after ? 1 : 0) - (before ? 1 : 0);
    bytes = bytes + after.value_or(0) - before.value_or(0);
  }
};

}  // namespace

uint64_t FirstHeldRevision(const Policy& policy, const Version& served, const Version& head,
                           const SnapshotHistory::Keys& ignored, size_t baseline,
                           const ApprovalTracker& events) {
  using State = std::pair<std::optional<size_t>, bool>;  // A key's size, and if it is temporary.
  std::map<std::string_view, State> current;
  std::vector<const ApprovalTracker::Change*> changes;
  PrefixTotals now = {head.records.size(), BytesWithout(head.records, ignored)};
  for (const ApprovalTracker::Change& one : events.log()) {
    if (one.revision <= served.revision || ignored.contains(one.key)) continue;
    changes.push_back(&one);
    if (current.try_emplace(one.key, one.bytes_in_build, one.is_temporary_in_build).second)
      now.Replace(BytesOf(head.records.Find(one.key)), one.bytes_in_build);
  }
  PrefixTotals passed = now;
  std::map<std::string_view, State> waiting;  // The states in `passed` of the keys changed since.
  std::set<std::string_view> deleted;
  size_t largest = now.bytes;
  uint64_t held_from = 0;
  for (size_t i = 0; i < changes.size(); ++i) {
    const ApprovalTracker::Change& one = *changes[i];
    const State before = std::exchange(current[one.key], {one.bytes, one.is_temporary});
    now.Replace(before.first, one.bytes);
    const auto [passed_bytes, was_temporary] = waiting.try_emplace(one.key, before).first->second;
    deleted.erase(one.key);
    // An approval is about a key's last state. An earlier, larger one must not hide other growth.
    if (events.IsApproved(one.key, one.revision) && !events.IsApproved(one.key, one.revision + 1)) {
      passed.Replace(passed_bytes, one.bytes);
      waiting.erase(one.key);
    } else if (passed_bytes && !one.bytes && !was_temporary) {
      deleted.insert(one.key);
    }
    if (i + 1 < changes.size() && changes[i + 1]->revision == one.revision) continue;
    if ((now.bytes > largest &&
         GrowsTooMuch(policy, std::max(passed.bytes, baseline), now.bytes)) ||
        DeletesTooMuch(policy, static_cast<double>(passed.keys),
                       static_cast<double>(deleted.size())) ||
        (now.keys == 0 && !deleted.empty())) {
      if (held_from == 0) held_from = one.revision;
      continue;
    }
    passed = now;
    largest = std::max(largest, now.bytes);
    waiting.clear();
    deleted.clear();
    held_from = 0;
  }
  return held_from;
}

bool GapHasLargeChange(const Policy& policy, const Version& served, const Version& head,
                       const SnapshotHistory::Keys& ignored, size_t baseline,
                       const ApprovalTracker& events) {
  // The growth by a revision is known for the keys that were written only once.
  std::map<uint64_t, PrefixTotals> growth;
  const auto add = [&](std::string_view key, const EntryView* was, const EntryView* is) {
    if (is == nullptr || ignored.contains(key) || events.IsApproved(key, is->mod_revision)) return;
    if (is->mod_revision <= events.log_from() && is->version <= (was ? was->version : 0) + 1)
      growth[is->mod_revision].Replace(was ? BytesOf(*was) : std::nullopt, BytesOf(*is));
  };
  VersionStore::Diff(served.records, head.records, SIZE_MAX, add);
  const size_t bytes = BytesWithout(head.records, ignored);
  baseline = std::max(baseline, BytesWithout(served.records, ignored));
  for (const auto& [revision, added] : growth) {
    if (GrowsTooMuch(policy, std::max(baseline, bytes - added.bytes), bytes)) return true;
  }
  // Deletions leave no trace, so those of the gap count as one change. A key with a logged event is
  // either there now, or was deleted after the gap.
  SnapshotHistory::Keys left_out = ignored;
  for (const ApprovalTracker::Change& one : events.log()) left_out.insert(one.key);
  const size_t gone = KeysGone(served.records, head.records, left_out, events.approved(), false);
  return DeletesTooMuch(policy, static_cast<double>(served.records.size()),
                        static_cast<double>(gone));
}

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
  if (GrowsTooMuch(policy, measure, bytes_after)) {
    return absl::FailedPreconditionError(
        fmt::format("{}from {} to {} bytes (limit {} times)",
                    protocol::PhraseOf(protocol::Reason::kSuddenGrowth), bytes_before, bytes_after,
                    policy.hold_if_grows()));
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
    return absl::FailedPreconditionError(fmt::format(
        "{}{} of {} keys (limit {:g} %)", protocol::PhraseOf(protocol::Reason::kMassDeletion), gone,
        keys_before, 100 * share_max));
  }
  return absl::OkStatus();
}

}  // namespace holdfast::internal
