// Decides when a client's calls or mirrors (local copies of key prefixes) may move to a nearer
// endpoint again, after they had to leave one. A member that is partitioned from its leader still
// responds to probes, so the wait doubles while such moves keep failing.
//
// The caller supplies time and randomness. The class is not thread-safe.
#pragma once

#include <algorithm>

#include "absl/time/time.h"
#include "base/rng.h"

namespace holdfast::internal {

class ReturnTimer {
 public:
  static constexpr absl::Duration kWaitMin = absl::Seconds(30);  // A random jitter adds up to 50 %.
  static constexpr int kDoublingsMax = 3;
  // A move that has lasted this long counts as a success, which resets the wait.
  static constexpr absl::Duration kSettledAfter = absl::Minutes(10);

  // Returns true if a move is allowed. That is always so before the first OnLeft.
  bool Due(absl::Duration now) const { return now >= not_before_; }

  // Call this when the client had to leave its endpoint. It starts the wait.
  void OnLeft(absl::Duration now, base::Rng& rng) {
    if (now - moved_at_ >= kSettledAfter) moves_ = 0;
    const absl::Duration wait = kWaitMin * (1 << std::clamp(moves_ - 1, 0, kDoublingsMax));
    not_before_ = now + wait * (1 + static_cast<double>(rng.Below(500)) / 1000);
  }

  // Call this when the client moves to a nearer endpoint by choice.
  void OnMoved(absl::Duration now) {
    moves_ = std::min(moves_ + 1, kDoublingsMax + 1);
    moved_at_ = now;
  }

 private:
  absl::Duration not_before_ = -absl::InfiniteDuration();
  absl::Duration moved_at_ = -absl::InfiniteDuration();
  int moves_ = 0;
};

}  // namespace holdfast::internal
