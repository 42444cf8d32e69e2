#include "server/maintenance/space_plan.h"

#include <algorithm>

namespace holdfast::server {

SpacePlan PlanSpace(const SpaceUse& use) {
  int64_t room = use.room;
  const auto take = [&](int64_t available) {
    const int64_t taken = std::max<int64_t>(std::min(2 * use.margin - room, available), 0);
    room += taken;
    return taken;
  };
  SpacePlan plan;
  plan.trim_log = take(use.old_log) > 0;
  plan.reclaim_dead_records = take(use.dead_records) > 0;
  if (use.is_dispensable) return plan;
  plan.old_history = take(use.old_history);
  if (room < use.margin && room + use.recent_history > 0)
    plan.recent_history = take(use.recent_history);
  return plan;
}

double WriteRateFor(const SpaceUse& use) {
  // A value is stored about three times, so the room lasts for more than a second.
  constexpr double kRoomDivisor = 4;
  constexpr double kMarginDivisor = 16;
  return std::max({static_cast<double>(use.room) / kRoomDivisor,
                   static_cast<double>(use.margin) / kMarginDivisor, 1.0});
}

}  // namespace holdfast::server
