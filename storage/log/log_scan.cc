#include "storage/log/log_scan.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "base/strings.h"

namespace holdfast::storage {
namespace {

std::string TagBytes(const SegmentSalt& salt) {
  std::string bytes;
  base::AppendBigEndian32(bytes, salt.tag);
  return bytes;
}

// Returns the first aligned offset in `bytes` at which a frame header may begin. If there is none,
// returns the first aligned offset at which a header no longer fits.
size_t FindTag(std::string_view bytes, std::string_view tag) {
  uint32_t wanted = 0;
  std::memcpy(&wanted, tag.data(), sizeof(wanted));
  size_t at = 0;
  for (; at + kFrameHeaderBytes <= bytes.size(); at += kFrameAlignment) {
    uint32_t word = 0;
    std::memcpy(&word, bytes.data() + at, sizeof(word));
    if (word == wanted) break;
  }
  return at;
}

}  // namespace

SegmentScan::SegmentScan(const File* file, const SegmentSalt& salt, Bounds bounds,
                         uint64_t block_bytes)
    : file_(file), salt_(salt), tag_(TagBytes(salt)), bounds_(bounds), block_bytes_(block_bytes) {}

absl::StatusOr<std::string_view> SegmentScan::BytesAt(uint64_t offset, uint64_t n) {
  if (offset >= bounds_.end) return std::string_view();
  const uint64_t rest = bounds_.end - offset;
  n = std::min(n, rest);
  if (offset < block_offset_ || offset + n > block_offset_ + block_.size()) {
    const uint64_t written = bounds_.written - std::min(bounds_.written, offset);
    const uint64_t wanted = std::max(n, std::min({block_bytes_, written, rest}));
    absl::StatusOr<std::string> read = file_->ReadAt(offset, wanted);
    if (!read.ok()) return read.status();
    block_ = *std::move(read);
    block_offset_ = offset;
  }
  return std::string_view(block_).substr(offset - block_offset_);
}

absl::StatusOr<Frame> SegmentScan::FrameAt(uint64_t offset) {
  absl::StatusOr<std::string_view> bytes = BytesAt(offset, kFrameHeaderBytes);
  if (!bytes.ok()) return bytes.status();
  Frame frame = ParseFrame(salt_, *bytes);
  // A body that extends past the block only looks torn, because it has not been read yet.
  if (frame.state != FrameState::kTornBody || frame.bytes <= bytes->size()) return frame;
  if (frame.bytes > bounds_.end - offset) return frame;
  bytes = BytesAt(offset, frame.bytes);
  if (!bytes.ok()) return bytes.status();
  return ParseFrame(salt_, *bytes);
}

absl::StatusOr<std::optional<uint64_t>> SegmentScan::FindLaterFrame(uint64_t offset,
                                                                    uint64_t write_number) {
  while (offset < bounds_.written && offset + kFrameHeaderBytes <= bounds_.end) {
    const absl::StatusOr<std::string_view> bytes = BytesAt(offset, kFrameHeaderBytes);
    if (!bytes.ok()) return bytes.status();
    if (bytes->size() < kFrameHeaderBytes) break;  // The file has become shorter.
    const size_t skip = FindTag(*bytes, tag_);
    offset += skip;
    if (skip + kFrameHeaderBytes > bytes->size()) continue;
    const absl::StatusOr<Frame> frame = FrameAt(offset);
    if (!frame.ok()) return frame.status();
    if (frame->state == FrameState::kValid && frame->write_number > write_number) return offset;
    offset += kFrameAlignment;
  }
  return std::nullopt;
}

}  // namespace holdfast::storage
