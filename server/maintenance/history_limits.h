// Computes how much history (past revisions) automatic compaction keeps beyond its schedule
// (Changes H10). It keeps more up to a size, and while an unfinished rollback
// still needs it.
//
// All functions are pure and thread-safe.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <vector>

#include "absl/time/time.h"
#include "server/apply/marker_keys.h"
#include "server/maintenance/space_guard.h"

namespace holdfast::server {

// Old history may use at most 1/20 of the disk, and 1/4 of what the quota would leave without it.
inline constexpr uint64_t kHistoryDiskDivisor = 20;
inline constexpr uint64_t kHistoryFreeSpaceDivisor = 4;
// A rollback that has made no progress for this long stops holding back compaction, so that the
// history does not grow forever.
inline constexpr absl::Duration kRollbackHoldMax = absl::Hours(24);

// Returns the size to which old history is compacted at most, regardless of the configured size, or
// UINT64_MAX. `store_bytes` includes `history_bytes`. The free space has no part in it, because it
// can change at any time (space_plan.h).
uint64_t SpaceForHistory(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                         uint64_t store_bytes, uint64_t history_bytes);

// Returns the size of the history that a disk or a quota of `capacity` bytes always holds. Only
// this much counts against a quota. A full disk keeps this much recent history, because every write
// would otherwise cancel the watches.
uint64_t HistoryFloor(uint64_t capacity);

// Returns the lowest revision in [`compacted`, `furthest`] at which a compaction leaves at most
// `bytes_max` of history, or `furthest` if there is none. `compacted` is the revision of the last
// compaction, and `furthest` the highest one that may be compacted. `bytes_from` estimates the size
// of the history from a revision on, as MvccStore::history_bytes does.
int64_t SmallestCompaction(int64_t compacted, int64_t furthest, uint64_t bytes_max,
                           const std::function<uint64_t(int64_t)>& bytes_from);

// Returns `furthest`, or the oldest earlier revision that one of the unfinished rollbacks still has
// to read. Rollbacks that cannot be resumed, or that have been idle for more than kRollbackHoldMax
// at the wall-clock time `now`, are ignored.
int64_t LimitCompactionForRollbacks(int64_t furthest, const std::vector<RollbackMarker>& rollbacks,
                                    absl::Time now);

}  // namespace holdfast::server
