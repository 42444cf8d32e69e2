// How many keys were left after the last pages that were read (Store K4). Every page of a list
// reports that number, and counting it again each time would make the list's cost quadratic.
//
// The keys of a revision never change, so an entry never becomes wrong. Threads: any.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

namespace holdfast::storage::mvcc {

class PageCounts {
 public:
  static constexpr size_t kListsMax = 256;
  static constexpr size_t kEntryBytesMax = 4096;

  // At `revision`, no key lies between `last_key` and `next_key`, and `count` keys lie in the range
  // from `next_key` to `range_end`.
  struct Rest {
    int64_t revision = 0;
    std::string last_key;
    std::string next_key;
    std::string range_end;
    int64_t count = 0;
  };

  // Forgets the oldest entry if there are too many.
  void Add(Rest rest);
  // Returns the number of keys in the range if it is the rest of a page, and forgets that entry.
  std::optional<int64_t> Take(int64_t revision, std::string_view key, std::string_view range_end);

 private:
  std::mutex mutex_;
  std::deque<Rest> rests_;  // oldest first
};

}  // namespace holdfast::storage::mvcc
