// Reads the frames of one segment in blocks, so that a start needs neither the memory nor the time
// for a whole segment at once.
//
// Threads: one. Ownership: the file must outlive the scan.
// Errors: the disk's. What it does not give back counts as lost (RecoveryRow::kUnreadable).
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
  // What one read asks for, unless a frame is larger. It fits the processor's cache.
  static constexpr size_t kBlockBytes = size_t{256} << 10;

  struct Bounds {
    uint64_t end = 0;      // frames lie before it; what is behind it is never read
    uint64_t written = 0;  // File::WrittenEnd
  };
  // `block_bytes`: smaller for tests.
  SegmentScan(const File* file, const SegmentSalt& salt, Bounds bounds,
              uint64_t block_bytes = kBlockBytes);

  // What stands at `offset`, as ParseFrame. The body is valid until the next call.
  absl::StatusOr<Frame> FrameAt(uint64_t offset);

  // Where, at or behind `offset`, the first whole frame with a number above `write_number` begins.
  // Looks at everything that was ever written.
  // REQUIRES: a frame may begin at `offset`, or it is at or behind the end.
  absl::StatusOr<std::optional<uint64_t>> LaterFrame(uint64_t offset, uint64_t write_number);

  const SegmentSalt& salt() const { return salt_; }
  uint64_t end() const { return bounds_.end; }

 private:
  // The bytes from `offset` on, at least `n` if the segment has them.
  absl::StatusOr<std::string_view> BytesAt(uint64_t offset, uint64_t n);

  const File* const file_;
  const SegmentSalt salt_;
  const std::string tag_;  // the first bytes of every frame
  const Bounds bounds_;
  const uint64_t block_bytes_;
  std::string block_;
  uint64_t block_offset_ = 0;
};

}  // namespace holdfast::storage
