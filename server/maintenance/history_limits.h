// Computes how much history (past revisions) automatic compaction keeps beyond its schedule
// (Changes H10). It keeps more while there is free space for it, and while an unfinished rollback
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

// The history may use at most 1/20 of the disk, and 1/4 of the space that would be left for writes
// without it.
inline constexpr uint64_t kHistoryDiskDivisor = 20;
inline constexpr uint64_t kHistoryFreeSpaceDivisor = 4;
// A rollback that has made no progress for this long stops holding back compaction, so that the
// history does not grow forever.
inline constexpr absl::Duration kRollbackHoldMax = absl::Hours(24);

// Returns the most bytes that the history may use on this member, regardless of the configured
// size. `limits` holds the store's quota and the disk space that writes must leave free.
// `store_bytes` is the size of the store that counts against the quota, and includes
// `history_bytes`, the history's current size. `disk` is nullopt if the disk's space is unknown,
// and then only the quota applies. Returns UINT64_MAX if nothing limits the history.
uint64_t SpaceForHistory(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                         uint64_t store_bytes, uint64_t history_bytes);

// Returns the size up to which history is never compacted for lack of space. Without this floor,
// every write to a nearly full store would cancel the watches. Only this much history counts
// against a quota.
uint64_t HistoryFloor(const SpaceLimits& limits);

// Returns the size above which space is so short that even recent history must be compacted. That
// is 7/8 of what the quota would leave without the history, or half of what the disk would. The
// disk has the larger margin, because a quota can be exceeded while compaction catches up and a
// disk cannot. The arguments are those of SpaceForHistory.
uint64_t HistoryCeiling(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                        uint64_t store_bytes, uint64_t history_bytes);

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
