// Caches how many keys remain after recently read pages of paginated range requests (Store K4).
// Every page reports that number, and recounting it each time would make the cost of a list
// quadratic.
//
// The keys at a revision never change, so an entry never becomes wrong. Thread-safe.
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
  // The capacity in entries. Each list in progress needs one.
  static constexpr size_t kListsMax = 256;
  // The limit on the combined size of an entry's `last_key`, `next_key` and `range_end`.
  static constexpr size_t kEntryBytesMax = 4096;

  // What follows a page that ended with `last_key`. At `revision`, there is no key between
  // `last_key` and `next_key`, and there are `count` keys from `next_key` to `range_end`.
  struct Remainder {
    int64_t revision = 0;
    std::string last_key;
    std::string next_key;
    std::string range_end;
    int64_t count = 0;
  };

  // Evicts the oldest entry if the cache is full. Ignores an entry whose keys exceed
  // kEntryBytesMax.
  void Add(Remainder remainder);
  // If [`key`, `range_end`) at `revision` is the remainder of a cached page, returns its number of
  // keys and removes the entry. `key` must be after `last_key`, and not after `next_key`, to match.
  // Returns nullopt if no entry matches.
  std::optional<int64_t> Take(int64_t revision, std::string_view key, std::string_view range_end);

 private:
  std::mutex mutex_;
  std::deque<Remainder> remainders_;  // Oldest first.
};

}  // namespace holdfast::storage::mvcc
