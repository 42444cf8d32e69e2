#include "base/wall_reading.h"

#include <sys/timex.h>

#include <algorithm>

#include "absl/time/clock.h"

namespace holdfast::base {

WallReading ReadWallClock() {
  WallReading reading;
  reading.now = absl::Now();
  timex state = {};
  const int clock = adjtimex(&state);
  if (clock < 0) return reading;
  reading.synchronized = clock != TIME_ERROR && (state.status & STA_UNSYNC) == 0;
  reading.error = absl::Microseconds(state.maxerror);
  return reading;
}

absl::Duration WallElapsed(const WallReading& from, const WallReading& to) {
  return std::max(absl::ZeroDuration(), to.now - from.now) + from.error + to.error;
}

absl::Duration EstimateElapsed(const WallReading& from, const WallReading& to) {
  const bool is_trusted = from.synchronized && to.synchronized && to.now >= from.now;
  return is_trusted ? WallElapsed(from, to) : absl::InfiniteDuration();
}

}  // namespace holdfast::base
