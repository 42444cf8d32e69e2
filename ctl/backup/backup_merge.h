// Merges a full backup and its increments into one full backup of a revision, which has the size
// of the live data however often keys were rewritten.
//
// It needs no temporary file. An index in memory holds the place of each key's last change. If
// that outgrows its limit, it covers one range of keys at a time, and the increments are read once
// for each range.
//
// The bytes of the result depend only on the files and the revision.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "base/frames.h"
#include "ctl/backup/backup_chain.h"

namespace holdfast::ctl {

// Enough for about 800,000 changed keys of 30 bytes in each pass.
inline constexpr size_t kMergeIndexBytesMax = size_t{128} << 20;

// The size and the SHA-256 of a backup's frames.
struct FramesSummary {
  uint64_t bytes = 0;
  std::string sha256;
};

// Gives `sink` the frames of one file. Returns DataLoss if it has changed since it was verified.
// REQUIRES: it is no pipe.
absl::StatusOr<FramesSummary> CopyFrames(const BackupSource& source,
                                         const base::FrameWriter::Sink& sink);

// Gives `sink` the frames of the full backup, without a hash at the end. Those of a chain of one
// file are copied unchanged. Returns DataLoss if a file has changed since it was verified.
// REQUIRES: no source is a pipe.
absl::StatusOr<FramesSummary> MergeBackups(const VerifiedChain& chain,
                                           const base::FrameWriter::Sink& sink,
                                           size_t index_bytes_max = kMergeIndexBytesMax);

}  // namespace holdfast::ctl
