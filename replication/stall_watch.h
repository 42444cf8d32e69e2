// Measures for how long a thread has had work without making progress.
//
// It counts the checks of a watchdog thread instead of reading a clock. A pause of the whole
// process also pauses the watchdog, so it adds at most one interval, however long it lasts.
//
// Threads: one thread calls Check(). Any thread may call the rest, and nothing blocks.
#pragma once

#include <atomic>
#include <cstdint>
#include <utility>

#include "absl/cleanup/cleanup.h"
#include "absl/time/time.h"

namespace holdfast::raft {

class StallWatch {
 public:
  static constexpr absl::Duration kInterval = absl::Seconds(1);

  // Call this every kInterval. `has_work` is false while the watched thread is idle. `progress` is
  // a counter of its work: any change shows that the thread is not stuck.
  void Check(bool has_work, uint64_t progress) {
    const bool moved = std::exchange(progress_, progress) != progress;
    stalled_checks_ = moved || !has_work || exempt_ ? 0 : stalled_checks_ + 1;
  }

  // Suspends stall detection until the result is destroyed, for work whose duration has no limit.
  // Exemptions do not nest: the first one that ends resumes detection.
  [[nodiscard]] auto Exempt() {
    exempt_ = true;
    return absl::MakeCleanup([this] { exempt_ = false; });
  }

  // Returns the length of the current stall, or zero if the last Check found none.
  absl::Duration stalled_for() const { return stalled_checks_.load() * kInterval; }

 private:
  uint64_t progress_ = 0;
  std::atomic<bool> exempt_ = false;
  std::atomic<int64_t> stalled_checks_ = 0;
};

}  // namespace holdfast::raft
