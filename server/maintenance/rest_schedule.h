// Decides when a member rests: it gives back the log and the memory that a burst of writes has
// taken (Store R1). A steady trickle of writes neither prevents a rest nor leads to another one,
// because each costs a flush. The class has no thread and no clock.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

#include "absl/time/time.h"

namespace holdfast::server {

class RestSchedule {
 public:
  static constexpr absl::Duration kInterval = absl::Seconds(10);
  // An interval is quiet if less than this is written in it.
  static constexpr uint64_t kQuietBytes = uint64_t{256} << 10;
  static constexpr int kQuietIntervals = 2;
  // A rest is worth its flush once the intervals that were not quiet add up to this.
  static constexpr uint64_t kBurstBytes = uint64_t{2} << 20;

  // If `after_burst` is set, the member has started with the log of a burst.
  explicit RestSchedule(bool after_burst) : burst_bytes_(after_burst ? kBurstBytes : 0) {}

  // Call this every kInterval, with MvccStore::written_bytes. If it returns true, rest.
  bool IsDue(uint64_t written_bytes) {
    const uint64_t before = std::exchange(written_bytes_, written_bytes);
    // The count begins again when a snapshot replaces the store.
    const uint64_t written = written_bytes < before ? written_bytes : written_bytes - before;
    if (written >= kQuietBytes) {
      burst_bytes_ += written;
      quiet_intervals_ = 0;
      return false;
    }
    quiet_intervals_ = std::min(quiet_intervals_ + 1, kQuietIntervals);
    if (quiet_intervals_ < kQuietIntervals || burst_bytes_ < kBurstBytes) return false;
    burst_bytes_ = 0;
    return true;
  }

 private:
  uint64_t burst_bytes_;
  uint64_t written_bytes_ = 0;
  int quiet_intervals_ = 0;
};

}  // namespace holdfast::server
