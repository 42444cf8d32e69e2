// What makes an automatic compaction go less far than its schedule would (Changes H10): room for
// more history, and rollbacks that are not finished.
//
// Pure. Threads: any.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <vector>

#include "absl/time/time.h"
#include "server/apply/marks.h"
#include "server/maintenance/space_guard.h"

namespace holdfast::server {

// The history takes no more than these parts (one in so many): of the disk, and of what would be
// left for writes without it.
inline constexpr uint64_t kHistoryPartOfDisk = 20;
inline constexpr uint64_t kHistoryPartOfRoom = 4;
// A rollback that nobody has moved for so long is given up: history must not grow for ever.
inline constexpr absl::Duration kRepairHoldMax = absl::Hours(24);

// What the history may take on this member, whatever was wished. `store_bytes`: as for RoomLeft,
// `history_bytes` among them.
uint64_t RoomForHistory(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                        uint64_t store_bytes, uint64_t history_bytes);

// History up to this size is never compacted for lack of space, because every write to a store that
// is nearly full would otherwise cancel the watches. Only this much counts against a quota.
uint64_t HistoryFloor(const SpaceLimits& limits);

// Above this size, space is so short that even recent history has to go: seven eighths of what the
// quota would leave without it, or half of what the disk would. A quota can be exceeded while the
// compaction catches up, and a disk cannot. The arguments are those of RoomForHistory.
uint64_t HistoryCeiling(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                        uint64_t store_bytes, uint64_t history_bytes);

// The lowest revision from `compacted` to `furthest` from which on the history takes no more than
// `bytes_max`; `furthest` if there is none. `bytes_from`: as MvccStore::history_bytes.
int64_t LeastCompaction(int64_t compacted, int64_t furthest, uint64_t bytes_max,
                        const std::function<uint64_t(int64_t)>& bytes_from);

// `furthest`, or the oldest revision before it that one of these still has to read.
int64_t SpareRepairs(int64_t furthest, const std::vector<RepairMark>& repairs, absl::Time now);

}  // namespace holdfast::server
