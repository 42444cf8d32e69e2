// Tests that scanning a log segment in small blocks gives the same results as parsing it whole.
#include "storage/log/log_scan.h"

#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/rng.h"
#include "tests/storage/log/fault_file_system.h"
#include "tests/storage/log/log_model.h"

namespace holdfast::storage {
namespace {

constexpr uint64_t kSeeds = 300;
constexpr char kPath[] = "segment";

// Returns a segment with frames, reserved bytes between and after them, flipped bits, and a tail of
// random length.
std::string RandomSegment(base::Rng& rng, const SegmentSalt& salt) {
  std::string bytes(kSegmentHeaderBytes, 'h');
  const uint64_t frames = 1 + rng.Below(8);
  for (uint64_t number = 1; number <= frames; ++number) {
    FrameBuilder frame(salt, number);
    for (uint64_t n = rng.Below(4); n > 0; --n) {
      frame.AddEntry(*MakeEntry(number, 1, std::string(rng.Below(300), 'x')));
    }
    bytes += std::move(frame).Finish();
    if (rng.OneIn(3)) bytes.append(kFrameAlignment * rng.Below(300), '\0');
  }
  for (uint64_t n = rng.Below(4); n > 0; --n) {
    char& hit = bytes[rng.Below(bytes.size())];
    hit = static_cast<char>(hit ^ (1 << rng.Below(8)));
  }
  return bytes.append(rng.Below(2000), rng.OneIn(2) ? '\0' : 's');
}

std::optional<uint64_t> LaterFrameIn(const SegmentSalt& salt, std::string_view bytes,
                                     uint64_t offset, uint64_t write_number) {
  for (; offset < bytes.size(); offset += kFrameAlignment) {
    const Frame frame = ParseFrame(salt, bytes.substr(offset));
    if (frame.state == FrameState::kValid && frame.write_number > write_number) return offset;
  }
  return std::nullopt;
}

TEST(SegmentScanTest, AScanInBlocksMatchesAParseOfTheWholeSegment) {
  for (uint64_t seed = 1; seed <= kSeeds; ++seed) {
    SCOPED_TRACE(seed);
    base::Rng rng(seed);
    const SegmentSalt salt = SegmentSalt::For(seed, 1);
    const std::string bytes = RandomSegment(rng, salt);
    FaultFileSystem fs(seed);
    fs.SetBytes(kPath, bytes);
    const std::unique_ptr<File> file = *fs.Open(kPath, OpenMode::kExisting);
    const uint64_t block = kFrameHeaderBytes + rng.Below(700);
    const uint64_t end = bytes.size() - (rng.OneIn(2) ? rng.Below(bytes.size()) : 0);
    const std::string_view whole = std::string_view(bytes).substr(0, end);
    SegmentScan scan(file.get(), salt, {.end = end, .written = *file->WrittenEnd()}, block);
    for (uint64_t at = kSegmentHeaderBytes; at < end; at += kFrameAlignment) {
      const Frame expected = ParseFrame(salt, whole.substr(at));
      const absl::StatusOr<Frame> frame = scan.FrameAt(at);
      ASSERT_TRUE(frame.ok()) << frame.status();
      ASSERT_EQ(frame->state, expected.state) << at;
      ASSERT_EQ(frame->write_number, expected.write_number) << at;
      ASSERT_EQ(frame->bytes, expected.bytes) << at;
      ASSERT_EQ(frame->body, expected.body) << at;
      if (!rng.OneIn(8)) continue;
      const uint64_t number = rng.Below(9);
      const auto later = scan.FindLaterFrame(at, number);
      ASSERT_TRUE(later.ok()) << later.status();
      ASSERT_EQ(*later, LaterFrameIn(salt, whole, at, number)) << at << " behind " << number;
    }
  }
}

TEST(SegmentScanTest, AFileThatBecameShorterEndsTheSearch) {
  FaultFileSystem fs(1);
  fs.SetBytes(kPath, std::string(100, 's'));
  const std::unique_ptr<File> file = *fs.Open(kPath, OpenMode::kExisting);
  SegmentScan scan(file.get(), SegmentSalt::For(1, 1), {.end = 4096, .written = 4096}, 64);
  EXPECT_EQ(*scan.FindLaterFrame(kSegmentHeaderBytes, 0), std::nullopt);
  EXPECT_EQ(scan.FrameAt(2048)->state, FrameState::kNone);
}

TEST(SegmentScanTest, AFailedReadIsAnError) {
  FaultFileSystem fs(1);
  fs.SetBytes(kPath, std::string(4096, 's'));
  fs.FailReads(kPath, 3000, 3001);
  const std::unique_ptr<File> file = *fs.Open(kPath, OpenMode::kExisting);
  SegmentScan scan(file.get(), SegmentSalt::For(1, 1), {.end = 4096, .written = 4096}, 64);
  EXPECT_TRUE(scan.FrameAt(kSegmentHeaderBytes).ok());
  EXPECT_FALSE(scan.FindLaterFrame(kSegmentHeaderBytes, 0).ok());
}

}  // namespace
}  // namespace holdfast::storage
