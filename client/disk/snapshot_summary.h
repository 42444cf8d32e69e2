// A summary of a snapshot that a mirror (a client's in-memory copy of a prefix) served earlier: its
// size and a sample of its keys. The mirror's guards, which reject mass deletions and sudden
// growth, use the summaries to recognize a revert (client/core/snapshot_history.h). Cache files
// store them too.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "absl/time/time.h"

namespace holdfast::internal {

// How long a summary is kept after its snapshot was last served. A bad change on Friday can thus
// still be reverted on Monday.
inline constexpr absl::Duration kSummaryRetention = absl::Hours(72);
// The maximum number of summaries. The one that was served longest ago is dropped first.
inline constexpr size_t kSummariesMax = 8;
// The maximum number of key hashes in a summary. A larger snapshot is compared by this sample, with
// an error of 2 %.
inline constexpr size_t kKeySampleMax = 512;
struct SnapshotSummary {
  size_t keys = 0;
  size_t bytes = 0;  // The total size of keys and values.
  // The smallest hashes of the snapshot's keys, at most kKeySampleMax, in ascending order.
  std::vector<uint64_t> sample = {};
  // True if the snapshot passed its probation (it was served for a while without a crash), was
  // marked as good or accepted, or was the first.
  bool trusted = false;
  absl::Duration ago = {};  // The time since it was last served.
};

}  // namespace holdfast::internal
