// Remembers the size and the keys of the snapshots that a mirror (a client's in-memory copy of a
// prefix) served recently, so that its guards can recognize a revert (docs/internals/mirror.md,
// "Reverts").
//
// The guards reject mass deletions and sudden growth. A revert is a bad change in the opposite
// direction, so it could trip a guard. Growth is therefore measured against the largest recent
// snapshot, and deletions pass if they lead back to the keys of a recent snapshot. There is one
// summary of at most a few KiB for each snapshot that differs enough from the others. Every cache
// file stores the summaries, so they survive a restart.
//
// A snapshot passes its probation once it has been served for a while without a crash. One that did
// not pass allows a return to itself, but is no baseline for further growth. Bad data that grows in
// steps thus cannot raise the limit for its next step.
//
// Only one thread at a time may use a history.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <set>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "client/disk/snapshot_summary.h"
#include "holdfast/snapshot.h"

namespace holdfast::internal {

// A snapshot with more than kKeySampleMax (512) keys is scanned at most this often while its size
// stays about the same.
inline constexpr absl::Duration kSummarizeEvery = absl::Minutes(10);
// The factor by which a revert's size in bytes may exceed that of a snapshot that did not pass its
// probation. Beyond it, that snapshot does not help the revert to pass the growth guard.
inline constexpr double kRevertGrowth = 1.25;

// A snapshot is recent for kSummaryRetention (72 hours) after it was last served. Beyond
// kSummariesMax (8) summaries, the oldest is dropped. Each `now` is from one monotonic clock.
class SnapshotHistory {
 public:
  using Keys = std::set<std::string, std::less<>>;

  // The arguments are the limits of Policy::HoldIfGrows and HoldIfDeletes: the factor by which the
  // size may grow, and the share of the keys that may be deleted. Snapshots that are within these
  // limits of each other share one summary.
  SnapshotHistory(double growth, double deletions) : growth_(growth), deletions_(deletions) {}

  // Records a snapshot that is no longer served. `trusted` is true if it passed its probation or
  // was marked as good or accepted.
  void Remember(absl::Duration now, const MirrorSnapshot& set, bool trusted);

  // Returns the size in bytes that growth is measured against if the served snapshot is smaller, or
  // 0 if no snapshot is remembered.
  size_t GrowthBaseline(absl::Duration now) const;
  // Returns true if `set` has the keys of a recently served snapshot, except for the share that the
  // deletion guard allows to differ. Keys in `ignored` are not compared. Returns false for an empty
  // snapshot.
  bool MatchesRecentKeys(absl::Duration now, const MirrorSnapshot& set, const Keys& ignored) const;

  // These export the summaries for a cache file, and restore them from one.
  std::vector<SnapshotSummary> Summaries(absl::Duration now) const;
  void Restore(absl::Duration now, std::vector<SnapshotSummary> summaries);

 private:
  struct Remembered {
    SnapshotSummary set;
    absl::Duration until;  // When the snapshot was last served.
  };
  void DropExpired(absl::Duration now);
  bool AlikeInSize(const SnapshotSummary& a, size_t keys, size_t bytes) const;
  bool AlikeInKeys(const SnapshotSummary& a, const SnapshotSummary& b,
                   const std::vector<uint64_t>& ignored) const;

  const double growth_;
  const double deletions_;
  std::vector<Remembered> remembered_;  // The most recently served is last.
  absl::Duration next_summary_at_ = -absl::InfiniteDuration();
};

}  // namespace holdfast::internal
