// Counts durations in buckets of 1, 2, 4 ... ms, as etcd's disk histograms do.
//
// All methods are thread-safe and lock-free.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>

#include "absl/time/time.h"

namespace holdfast::base {

class DurationHistogram {
 public:
  static constexpr int kBuckets = 14;  // 1 ms to 8.192 s. Slower ones count only in the total.
  // Returns the inclusive upper bound of `bucket`, which counts from 0.
  static double BoundSeconds(int bucket) { return 0.001 * static_cast<double>(1 << bucket); }

  void Observe(absl::Duration duration) {
    const auto ns = static_cast<uint64_t>(std::max<int64_t>(0, absl::ToInt64Nanoseconds(duration)));
    sum_ns_.fetch_add(ns, std::memory_order_relaxed);
    int bucket = 0;
    while (bucket < kBuckets && ns > uint64_t{1'000'000} << bucket) ++bucket;
    counts_[bucket].fetch_add(1, std::memory_order_relaxed);
  }

  struct Values {
    std::array<uint64_t, kBuckets> counts{};  // Not cumulative.
    uint64_t total = 0;                       // Never less than the sum of the buckets.
    double sum_seconds = 0;
  };
  Values values() const {
    Values values;
    // The total is computed from the buckets as they were read, so that it is consistent with them.
    values.total = counts_[kBuckets].load(std::memory_order_relaxed);
    for (int i = 0; i < kBuckets; ++i) {
      values.counts[i] = counts_[i].load(std::memory_order_relaxed);
      values.total += values.counts[i];
    }
    values.sum_seconds = static_cast<double>(sum_ns_.load(std::memory_order_relaxed)) / 1e9;
    return values;
  }

 private:
  // The last element counts the durations that exceed all buckets.
  std::array<std::atomic<uint64_t>, kBuckets + 1> counts_{};
  std::atomic<uint64_t> sum_ns_ = 0;
};

}  // namespace holdfast::base
