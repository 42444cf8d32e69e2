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

// The history is always allowed this much, and at most this part of a quota (one in so many).
// Without any, every write to a store that is nearly full would cancel the watches.
inline constexpr uint64_t kHistoryCeilingMin = uint64_t{64} << 20;
inline constexpr uint64_t kHistoryCeilingPartOfQuota = 16;

// Above this size, space is so short that even the newest history has to go: half of what would be
// left for writes without it. The arguments are those of RoomForHistory.
uint64_t HistoryCeiling(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                        uint64_t store_bytes, uint64_t history_bytes);

// The lowest revision from `compacted` to `furthest` from which on the history takes no more than
// `bytes_max`; `furthest` if there is none. `bytes_from`: as MvccStore::history_bytes.
int64_t LeastCompaction(int64_t compacted, int64_t furthest, uint64_t bytes_max,
                        const std::function<uint64_t(int64_t)>& bytes_from);

// `furthest`, or the oldest revision before it that one of these still has to read.
int64_t SpareRepairs(int64_t furthest, const std::vector<RepairMark>& repairs, absl::Time now);

}  // namespace holdfast::server
