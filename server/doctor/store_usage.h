// Finds the largest prefixes and the busiest writers of a store, for `doctor`. Both come from scans
// of the data and the history, so writes pay nothing for them.
//
// The functions block, and are thread-safe.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "absl/time/time.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// A scan ends at the first of these limits, and its text then says so.
struct UsageLimits {
  int64_t bytes = int64_t{256} << 20;
  // Each record counts as so many bytes more, which also limits their number.
  int64_t bytes_per_record = 512;
  // A prefix is read for so long before the others get their turn. So if the scan is cut short,
  // only the largest prefixes are incomplete.
  int64_t bytes_per_turn = int64_t{4} << 20;
  size_t names = 4096;  // Prefixes at each depth; pairs of a writer and a prefix.
  absl::Duration history = absl::Minutes(15);
  std::function<bool()> is_overdue = [] { return false; };
};

// A prefix ends with a slash, and has at most three parts, as in "/registry/events/default/". Both
// functions return a sentence without its period, or nothing if there is nothing to name.
std::string DescribeLargestPrefixes(const storage::MvccStore::View& view,
                                    const UsageLimits& limits);
// Counts the puts to keys that begin with `prefix`. `now` is the wall clock's time.
std::string DescribeBusiestWriters(const storage::MvccStore::View& view, std::string_view prefix,
                                   absl::Time now, const UsageLimits& limits);

}  // namespace holdfast::server
