#include "client/mirror/core/track_rejected.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "client/versions/version_store.h"

namespace holdfast::internal {
namespace {

using Keys = std::set<std::string, std::less<>>;

// Returns the deleted keys, or null unless several values were deleted.
std::shared_ptr<const Keys> MassDeletion(const MirrorSnapshot& before,
                                         const MirrorSnapshot& after) {
  auto deleted = std::make_shared<Keys>();
  VersionStore::Diff(before, after, SIZE_MAX,
                     [&](std::string_view key, const EntryView*, const EntryView* is) {
                       if (is == nullptr) deleted->emplace(key);
                     });
  // The keys with the byte 0xFF are the parts of one large value in Workers KV.
  const auto is_whole = [](const std::string& key) {
    return key.find('\xff') == std::string::npos;
  };
  return std::ranges::count_if(*deleted, is_whole) > 1 ? deleted : nullptr;
}

// Applies an event to `replay`. Events have no values, so one that is no longer in `head` is taken
// to be harmless to the guard. Its key then counts as intended, because it may have been revoked.
void Replay(const ApprovalTracker::Change& event, const MirrorSnapshot& head,
            const MirrorSnapshot& before, VersionStore& replay) {
  if (!event.bytes.has_value()) return replay.Delete(event.key);
  const std::optional<EntryView> newest = head.Find(event.key);
  if (newest.has_value() && newest->mod_revision == event.revision) {
    replay.Put(*newest);
  } else if (!before.Find(event.key).has_value()) {
    replay.Put({.key = event.key});
  }
}

// Replays the events after the revision `since` on `base`, the records at that revision. Returns
// the keys of each revision that passes `rule` by itself or has only one event.
std::vector<std::string_view> KeysOfAcceptableRevisions(const ApprovalTracker& events,
                                                        uint64_t since, const MirrorSnapshot& base,
                                                        const MirrorSnapshot& head,
                                                        const Guard& rule) {
  VersionStore replay;
  base.Scan("", [&](const EntryView& entry) {
    replay.Put(entry);
    return true;
  });
  MirrorSnapshot before = replay.Build(since);
  std::vector<std::string_view> keys;
  const auto& log = events.log();
  auto event = std::ranges::upper_bound(log, since, {}, &ApprovalTracker::Change::revision);
  while (event != log.end()) {
    const uint64_t revision = event->revision;
    const size_t kept = keys.size();
    for (; event != log.end() && event->revision == revision; ++event) {
      Replay(*event, head, before, replay);
      keys.push_back(event->key);
    }
    MirrorSnapshot after = replay.Build(revision);
    if (keys.size() > kept + 1 && !rule(before, after, {}).ok()) keys.resize(kept);
    before = std::move(after);
    replay.Publish(before, {});  // This frees the earlier versions.
  }
  return keys;
}

}  // namespace

RejectedRecords RejectedRecordsForAdopter(const RejectedRecords& last, const Version& head,
                                          const Version& served, const Guard& rule,
                                          const ApprovalTracker& events) {
  RejectedRecords next = {.records = head.records, .intended = last.intended};
  auto intended = std::make_shared<std::set<std::string>>();
  if (last.intended != nullptr) *intended = *last.intended;
  const auto add_changes_since = [&](const MirrorSnapshot& before) {
    VersionStore::Diff(before, head.records, SIZE_MAX,
                       [&](std::string_view key, const EntryView* was, const EntryView*) {
                         if (was != nullptr && served.records.Find(key).has_value())
                           intended->emplace(key);
                       });
  };
  const uint64_t since = std::max(last.records.revision(), served.revision);
  if (head.SameHistory(served) && head.change_before_last > since && events.log_from() > since) {
    add_changes_since(served.records);
  } else if (last.records.revision() != 0 && rule(last.records, head.records, {}).ok()) {
    add_changes_since(last.records);
  } else if (head.SameHistory(served) && head.change_before_last > since) {
    const MirrorSnapshot& base = last.records.revision() == since ? last.records : served.records;
    for (const auto key : KeysOfAcceptableRevisions(events, since, base, head.records, rule)) {
      if (served.records.Find(key).has_value()) intended->emplace(key);
    }
  }
  next.intended = std::move(intended);
  return next;
}

RejectedRecords RejectedRecordsForAgent(const RejectedRecords& last, const Version& head,
                                        const Version& served) {
  RejectedRecords next = {.records = head.records, .mass_deletion = last.mass_deletion};
  if (last.records.revision() == 0 && head.change_before_last <= served.revision) {
    next.mass_deletion = MassDeletion(served.records, head.records);
  } else if (last.mass_deletion != nullptr) {
    std::shared_ptr<Keys> left;
    VersionStore::Diff(last.records, head.records, SIZE_MAX,
                       [&](std::string_view key, const EntryView*, const EntryView*) {
                         if (!last.mass_deletion->contains(key)) return;
                         if (left == nullptr) left = std::make_shared<Keys>(*last.mass_deletion);
                         left->erase(std::string(key));
                       });
    if (left != nullptr) next.mass_deletion = std::move(left);
  }
  return next;
}

}  // namespace holdfast::internal
