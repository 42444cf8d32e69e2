// The wall clock, as far as it can tell an age where the clocks of base/clock.h cannot: across a
// reboot. Members and disk caches estimate by this one rule (Freshness 7).
#pragma once

#include "absl/time/time.h"

namespace holdfast::base {

struct WallReading {
  absl::Time now;
  bool synchronized = false;                        // Whether the kernel says so (adjtimex).
  absl::Duration error = absl::InfiniteDuration();  // The kernel's estimate (maxerror).
};

WallReading ReadWallClock();

// Returns the time from `from` to `to`, plus the errors of both readings.
absl::Duration WallElapsed(const WallReading& from, const WallReading& to);

// The same for readings of different boots. It is infinite unless both are synchronized, and the
// clock has not gone back.
absl::Duration EstimateElapsed(const WallReading& from, const WallReading& to);

}  // namespace holdfast::base
