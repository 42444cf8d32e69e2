#include "storage/mvcc/page_counts.h"

#include <algorithm>
#include <utility>

namespace holdfast::storage::mvcc {

void PageCounts::Add(Remainder remainder) {
  if (remainder.last_key.size() + remainder.next_key.size() + remainder.range_end.size() >
      kEntryBytesMax)
    return;
  const std::lock_guard lock(mutex_);
  if (remainders_.size() == kListsMax) remainders_.pop_front();
  remainders_.push_back(std::move(remainder));
}

std::optional<int64_t> PageCounts::Take(int64_t revision, std::string_view key,
                                        std::string_view range_end) {
  const std::lock_guard lock(mutex_);
  const auto found = std::ranges::find_if(remainders_, [&](const Remainder& remainder) {
    return remainder.revision == revision && remainder.range_end == range_end &&
           remainder.last_key < key && key <= remainder.next_key;
  });
  if (found == remainders_.end()) return std::nullopt;
  const int64_t count = found->count;
  remainders_.erase(found);
  return count;
}

}  // namespace holdfast::storage::mvcc
