#include "client/mirror/core/track_rejected.h"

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

RefusedSet HeldBackForAdopter(const RefusedSet& last, const Version& head, const Guard& rule) {
  RefusedSet next = {.records = head.records, .meant = last.meant};
  if (last.records.revision() == 0 || !rule(last.records, head.records, {}).ok()) return next;
  auto meant = std::make_shared<std::set<std::string>>();
  if (last.meant != nullptr) *meant = *last.meant;
  VersionStore::Diff(last.records, head.records, SIZE_MAX,
                     [&](std::string_view key, const EntryView* was, const EntryView*) {
                       if (was != nullptr && meant->size() < RefusedSet::kMeantMax)
                         meant->emplace(key);
                     });
  next.meant = std::move(meant);
  return next;
}

RefusedSet HeldBackForAgent(const RefusedSet& last, const Version& head, const Version& served) {
  RefusedSet next = {.records = head.records, .accident = last.accident};
  if (last.records.revision() == 0 && head.change_before_last <= served.revision) {
    next.accident = MassDeletion(served.records, head.records);
  } else if (last.accident != nullptr) {
    std::shared_ptr<Keys> left;
    VersionStore::Diff(last.records, head.records, SIZE_MAX,
                       [&](std::string_view key, const EntryView*, const EntryView*) {
                         if (!last.accident->contains(key)) return;
                         if (left == nullptr) left = std::make_shared<Keys>(*last.accident);
                         left->erase(std::string(key));
                       });
    if (left != nullptr) next.accident = std::move(left);
  }
  return next;
}

}  // namespace holdfast::internal
