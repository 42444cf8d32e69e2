// Reads the frames (the checksummed units of writing) of one Raft log segment during recovery. It
// reads in blocks, so that start-up needs neither the memory nor the time to load a whole segment
// at once.
//
// Not thread-safe. The file must outlive the scan.
// Errors are those of the disk. Recovery treats data that cannot be read as lost
// (RecoveryRow::kUnreadable).
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "storage/file.h"
#include "storage/log/log_record.h"

namespace holdfast::storage {

class SegmentScan {
 public:
  // The size of one read, unless a frame is larger. It fits into the CPU cache.
  static constexpr size_t kBlockBytes = size_t{256} << 10;

  struct Bounds {
    uint64_t end = 0;      // All frames are before this offset. Nothing after it is read.
    uint64_t written = 0;  // Nothing was ever written from this offset on (File::WrittenEnd).
  };
  // `salt` has the segment's own frame tag and checksum seed (SegmentSalt::For). Tests pass a
  // smaller `block_bytes`.
  SegmentScan(const File* file, const SegmentSalt& salt, Bounds bounds,
              uint64_t block_bytes = kBlockBytes);

  // Parses the bytes at `offset` with ParseFrame() (log_record.h). A missing or torn frame is not
  // an error: Frame::state reports it. The frame's body is valid until the next call.
  absl::StatusOr<Frame> FrameAt(uint64_t offset);

  // Returns the offset of the first intact frame at or after `offset` whose write number is above
  // `write_number`, or nullopt. Write numbers count the frames in the order in which they were
  // written. It searches everything that was ever written to the file.
  // REQUIRES: `offset` is a multiple of kFrameAlignment (8), or is at or after the end.
  absl::StatusOr<std::optional<uint64_t>> FindLaterFrame(uint64_t offset, uint64_t write_number);

  const SegmentSalt& salt() const { return salt_; }
  uint64_t end() const { return bounds_.end; }

 private:
  // Returns the bytes from `offset` on: at least `n`, if the segment has that many.
  absl::StatusOr<std::string_view> BytesAt(uint64_t offset, uint64_t n);

  const File* const file_;
  const SegmentSalt salt_;
  const std::string tag_;  // The first bytes of every frame.
  const Bounds bounds_;
  const uint64_t block_bytes_;
  std::string block_;
  uint64_t block_offset_ = 0;
};

}  // namespace holdfast::storage
