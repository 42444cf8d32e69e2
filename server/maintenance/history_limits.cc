#include "server/maintenance/history_limits.h"

#include <algorithm>
#include <limits>

namespace holdfast::server {

uint64_t RoomForHistory(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                        uint64_t store_bytes, uint64_t history_bytes) {
  int64_t left = RoomLeft(limits, disk, store_bytes);
  uint64_t room = std::numeric_limits<uint64_t>::max();
  if (disk.has_value()) {
    // A disk without a reserve runs full too.
    left = std::min(left, static_cast<int64_t>(disk->free_bytes));
    room = disk->total_bytes / kHistoryPartOfDisk;
  }
  if (left == Admission::kNoLimit) return room;
  // The history counts as free, or its own growth would lower its limit.
  const int64_t without = std::max<int64_t>(left + static_cast<int64_t>(history_bytes), 0);
  return std::min(room, static_cast<uint64_t>(without) / kHistoryPartOfRoom);
}

int64_t LeastCompaction(int64_t compacted, int64_t furthest, uint64_t bytes_max,
                        const std::function<uint64_t(int64_t)>& bytes_from) {
  if (furthest <= compacted) return furthest;
  if (bytes_from(compacted) <= bytes_max) return compacted;
  // An estimate need not fall with every revision; one that fits, behind one that does not, will
  // do.
  int64_t too_much = compacted;
  int64_t enough = furthest;
  while (enough - too_much > 1) {
    const int64_t middle = too_much + (enough - too_much) / 2;
    (bytes_from(middle) <= bytes_max ? enough : too_much) = middle;
  }
  return enough;
}

int64_t SpareRepairs(int64_t furthest, const std::vector<RepairMark>& repairs, absl::Time now) {
  for (const RepairMark& mark : repairs) {
    // Either way: another member's clock has dated it.
    const absl::Duration idle = absl::AbsDuration(now - absl::FromUnixMillis(mark.repair.at_ms()));
    if (mark.repair.lost() || idle > kRepairHoldMax) continue;
    furthest = std::min(furthest, mark.repair.to_revision());
  }
  return furthest;
}

}  // namespace holdfast::server
