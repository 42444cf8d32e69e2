#include "storage/mvcc/page_counts.h"

#include <algorithm>
#include <utility>

namespace holdfast::storage::mvcc {

void PageCounts::Add(Rest rest) {
  if (rest.last_key.size() + rest.next_key.size() + rest.range_end.size() > kEntryBytesMax) return;
  const std::lock_guard lock(mutex_);
  if (rests_.size() == kListsMax) rests_.pop_front();
  rests_.push_back(std::move(rest));
}

std::optional<int64_t> PageCounts::Take(int64_t revision, std::string_view key,
                                        std::string_view range_end) {
  const std::lock_guard lock(mutex_);
  const auto found = std::ranges::find_if(rests_, [&](const Rest& rest) {
    return rest.revision == revision && rest.range_end == range_end && rest.last_key < key &&
           key <= rest.next_key;
  });
  if (found == rests_.end()) return std::nullopt;
  const int64_t count = found->count;
  rests_.erase(found);
  return count;
}

}  // namespace holdfast::storage::mvcc
