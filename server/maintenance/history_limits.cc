#include "server/maintenance/history_limits.h"

#include <algorithm>
#include <cstdint>

namespace holdfast::server {

uint64_t SpaceForHistory(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                         uint64_t store_bytes, uint64_t history_bytes) {
  const uint64_t space = disk.has_value() ? disk->total_bytes / kHistoryDiskDivisor : UINT64_MAX;
  if (limits.quota_bytes <= 0) return space;
  const uint64_t with_history = static_cast<uint64_t>(limits.quota_bytes) + history_bytes;
  const uint64_t left = with_history - std::min(with_history, store_bytes);
  return std::min(space, left / kHistoryFreeSpaceDivisor);
}

uint64_t HistoryFloor(uint64_t capacity) {
  constexpr uint64_t kBytesMax = uint64_t{64} << 20;
  constexpr uint64_t kCapacityDivisor = 16;
  return std::min(kBytesMax, capacity / kCapacityDivisor);
}

int64_t SmallestCompaction(int64_t compacted, int64_t furthest, uint64_t bytes_max,
                           const std::function<uint64_t(int64_t)>& bytes_from) {
  if (furthest <= compacted) return furthest;
  if (bytes_from(compacted) <= bytes_max) return compacted;
  // The estimate need not decrease with every revision. Any revision that fits and follows one that
  // does not is good enough.
  int64_t too_much = compacted;
  int64_t enough = furthest;
  while (enough - too_much > 1) {
    const int64_t middle = too_much + (enough - too_much) / 2;
    (bytes_from(middle) <= bytes_max ? enough : too_much) = middle;
  }
  return enough;
}

int64_t LimitCompactionForRollbacks(int64_t furthest, const std::vector<RollbackMarker>& rollbacks,
                                    absl::Time now) {
  for (const RollbackMarker& marker : rollbacks) {
    // The difference may be negative, because the timestamp comes from another member's clock.
    const absl::Duration idle =
        absl::AbsDuration(now - absl::FromUnixMillis(marker.rollback.at_ms()));
    if (marker.rollback.lost() || idle > kRollbackHoldMax) continue;
    furthest = std::min(furthest, marker.rollback.to_revision());
  }
  return furthest;
}

}  // namespace holdfast::server
