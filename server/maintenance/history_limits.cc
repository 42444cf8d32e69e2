#include "server/maintenance/history_limits.h"

#include <algorithm>
#include <cstdint>

namespace holdfast::server {

namespace {

// Returns the space left for writes, or nullopt if there is no limit. The history counts as free
// space, because its own growth would otherwise lower its limit.
std::optional<uint64_t> SpaceWithoutHistory(const SpaceLimits& limits,
                                            const std::optional<DiskSpace>& disk,
                                            uint64_t store_bytes, uint64_t history_bytes) {
  int64_t left = RoomLeft(limits, disk, store_bytes);
  // A disk can fill up even if no reserve is configured.
  if (disk.has_value()) left = std::min(left, static_cast<int64_t>(disk->free_bytes));
  if (left == Admission::kNoLimit) return std::nullopt;
  return std::max<int64_t>(left + static_cast<int64_t>(history_bytes), 0);
}

}  // namespace

uint64_t SpaceForHistory(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                         uint64_t store_bytes, uint64_t history_bytes) {
  const uint64_t space = disk.has_value() ? disk->total_bytes / kHistoryDiskDivisor : UINT64_MAX;
  const auto without = SpaceWithoutHistory(limits, disk, store_bytes, history_bytes);
  return without.has_value() ? std::min(space, *without / kHistoryFreeSpaceDivisor) : space;
}

uint64_t HistoryFloor(const SpaceLimits& limits) {
  constexpr uint64_t kBytesMax = uint64_t{64} << 20;
  constexpr uint64_t kQuotaDivisor = 16;
  if (limits.quota_bytes <= 0) return kBytesMax;
  return std::min(kBytesMax, static_cast<uint64_t>(limits.quota_bytes) / kQuotaDivisor);
}

uint64_t HistoryCeiling(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                        uint64_t store_bytes, uint64_t history_bytes) {
  uint64_t ceiling = UINT64_MAX;
  if (const auto space = SpaceWithoutHistory(limits, std::nullopt, store_bytes, history_bytes))
    ceiling = *space - *space / 8;
  const SpaceLimits of_disk = {.reserve_bytes = limits.reserve_bytes};
  if (const auto space = SpaceWithoutHistory(of_disk, disk, store_bytes, history_bytes))
    ceiling = std::min(ceiling, *space / 2);
  return std::max(ceiling, HistoryFloor(limits));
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
