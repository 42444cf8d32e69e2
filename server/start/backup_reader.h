// Reads a backup stream frame by frame, as strictly as protocol/backup_rules.h says. holdfastctl
// has its own (ctl/backup/backup_file.h) over the same rules: see there why.
//
// Threads: one at a time. Memory: one frame.
#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "base/frames.h"
#include "holdfast/backup.pb.h"
#include "protocol/backup_rules.h"

namespace holdfast::server {

class BackupReader {
 public:
  // `skipped_records` were in frames that `source` leaves out.
  explicit BackupReader(base::FrameReader::Source source, uint64_t skipped_records = 0)
      : frames_(std::move(source)), skipped_records_(skipped_records) {}

  // Every frame but the padding, checked. False: the backup is complete. DataLoss: it is not sound;
  // FailedPrecondition: of a newer format; or the source's error.
  absl::StatusOr<bool> Next(backup::v1::Frame* frame);

 private:
  absl::Status Check(const backup::v1::Frame& frame);

  base::FrameReader frames_;
  const uint64_t skipped_records_;
  protocol::BackupRules rules_;
  protocol::BackupFrameParser parser_;
  std::string bytes_;
};

}  // namespace holdfast::server
