// What this machine says of its clocks and of itself.
#include <sys/timex.h>

#include "absl/time/clock.h"
#include "base/boot_identity.h"
#include "client/common/claim.h"
#include "client/disk/last_good.h"

namespace holdfast::internal {
namespace {

WallReading ReadWall() {
  WallReading reading;
  reading.now = absl::Now();
  timex state = {};
  const int clock = adjtimex(&state);
  if (clock < 0) return reading;
  reading.synchronized = clock != TIME_ERROR && (state.status & STA_UNSYNC) == 0;
  reading.error = absl::Microseconds(state.maxerror);
  return reading;
}

}  // namespace

Surroundings Surroundings::OfThisMachine() {
  return {.clock = RealClockPtr(),
          .wall = ReadWall,
          .boot_id = base::BootId(),
          .time_namespace = base::TimeNamespace()};
}

}  // namespace holdfast::internal
