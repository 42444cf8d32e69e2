#include "client/core/track_rejected.h"

#include <algorithm>
#include <utility>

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

}  // namespace

RejectedRecords RejectedRecordsForAdopter(const RejectedRecords& last, const Version& head,
                                          const Version& served) {
  RejectedRecords next = {.records = head.records, .intended = last.intended};
  if (head.SameHistory(served) || last.records.revision() == 0) return next;
  auto intended = std::make_shared<std::set<std::string>>();
  if (last.intended != nullptr) *intended = *last.intended;
  VersionStore::Diff(last.records, head.records, SIZE_MAX,
                     [&](std::string_view key, const EntryView* was, const EntryView*) {
                       if (was != nullptr && served.records.Find(key).has_value())
                         intended->emplace(key);
                     });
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
