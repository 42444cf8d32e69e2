// What this machine says of its clocks and of itself.
#include "base/boot_identity.h"
#include "base/wall_reading.h"
#include "client/common/claim.h"
#include "client/disk/last_good.h"

namespace holdfast::internal {

Surroundings Surroundings::OfThisMachine() {
  return {.clock = RealClockPtr(),
          .wall = base::ReadWallClock,
          .boot_id = base::BootId(),
          .time_namespace = base::TimeNamespace()};
}

}  // namespace holdfast::internal
