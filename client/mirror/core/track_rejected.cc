#include "client/mirror/core/track_rejected.h"

#include <algorithm>
#include <map>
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

// Returns the served keys that were changed after `since` by other revisions than the mass changes.
// Those are the largest revision, and any that only deletes keys, unless it deletes just one.
std::vector<std::string_view> KeysOfSmallChanges(const ApprovalTracker& events, uint64_t since,
                                                 const Version& served) {
  struct Revision {
    std::vector<std::string_view> keys;
    bool puts = false;
  };
  std::map<uint64_t, Revision> revisions;
  size_t largest = 0;
  for (const ApprovalTracker::Change& one : events.log()) {
    if (one.revision <= since) continue;
    Revision& revision = revisions[one.revision];
    revision.puts |= one.bytes.has_value();
    if (served.records.Find(one.key).has_value()) revision.keys.push_back(one.key);
    largest = std::max(largest, revision.keys.size());
  }
  std::vector<std::string_view> keys;
  for (const auto& [number, revision] : revisions) {
    if (revision.keys.size() < largest && (revision.puts || revision.keys.size() == 1))
      keys.insert(keys.end(), revision.keys.begin(), revision.keys.end());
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
  } else if (head.SameHistory(served)) {
    for (const std::string_view key : KeysOfSmallChanges(events, since, served))
      intended->emplace(key);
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
