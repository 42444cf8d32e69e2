// Tests the history's segment files: their disk space, checkpoints, formats, and how damage is
// reported.
#include <algorithm>
#include <atomic>
#include <filesystem>
#include <fstream>
#include <string>
#include <vector>

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/check.h"
#include "base/rng.h"
#include "base/strings.h"
#include "storage/damage.h"
#include "storage/mvcc/history_appender.h"
#include "storage/mvcc/history_codec.h"
#include "storage/mvcc/history_files.h"
#include "storage/mvcc/mvcc_codec.h"
#include "storage/mvcc/mvcc_database.h"
#include "tests/storage/mvcc/mvcc_test_util.h"

namespace holdfast::storage {
namespace {

namespace stdfs = std::filesystem;

std::vector<std::string> SegmentsIn(const std::string& dir) {
  std::vector<std::string> paths;
  for (const auto& file : stdfs::directory_iterator(dir)) {
    if (file.path().extension() == ".history") paths.push_back(file.path());
  }
  std::sort(paths.begin(), paths.end());
  return paths;
}

std::string BytesIn(const std::string& path) {
  std::ifstream in(path, std::ios::binary);
  return {std::istreambuf_iterator<char>(in), {}};
}

void FlipBit(const std::string& path, size_t offset) {
  std::string bytes = BytesIn(path);
  bytes.at(offset) ^= 0x10;
  std::ofstream(path, std::ios::binary) << bytes;
}

class Segments : public ::testing::Test {
 protected:
  Segments() { Open(); }

  void Open() {
    Close();
    store_ = MustOpen(options_);
    writer_ = store_->NewWriter();
  }
  void Close() {
    writer_.reset();
    store_.reset();
  }
  void Commit() { MustCommit(*writer_, ++index_); }
  // Each value begins with its revision. The rest does not compress, unless `blank_` is set.
  void Write(int puts, int keys = 3, size_t bytes = 100) {
    for (int i = 0; i < puts; ++i) {
      std::string value = std::to_string(writer_->revision() + 1);
      value += ' ';
      while (value.size() < bytes) value += blank_ ? ' ' : static_cast<char>(rng_.Next());
      MustPut(*writer_, fmt::format("k{}", i % keys), value);
      if (i % 7 == 0) Commit();
    }
    Commit();
  }
  void CompactAndFlush(int64_t revision) {
    CHECK_OK(writer_->Compact(revision));
    Commit();
    MustFlushAndFree(*store_);
  }
  // Reads every event, and every key at the oldest revision.
  static absl::Status ReadAll(const MvccStore::View& view) {
    RangeOptions oldest = Everything();
    oldest.revision = std::max<int64_t>(view.applied().compact_revision, 1);
    int64_t expected = std::max<int64_t>(oldest.revision, 2);
    const absl::Status status = view.ScanHistory(
        oldest.revision, [](std::string_view) { return true; },
        [&expected](const EventView& event) {
          EXPECT_EQ(std::stoll(std::string(event.kv.value)), expected++);
          return true;
        });
    EXPECT_TRUE(!status.ok() || expected == view.applied().revision + 1);
    RangeResult result;
    return status.ok() ? view.Range(oldest, &result) : status;
  }
  uint32_t FormatOnDisk() const {
    AppliedState applied;
    const auto database = mvcc::Database::Open(options_, &applied).value();
    std::string bytes;
    CHECK(database->db()->Get({}, database->meta(), mvcc::kFormatKey, &bytes).ok());
    return base::ReadBigEndian32(bytes);
  }
  Damage DamageAtOpen() const { return DamageOf(MvccStore::Open(options_).status()).value(); }
  std::vector<std::string> files() const { return SegmentsIn(dir_.store()); }

  StoreDir dir_;
  MvccStore::Options options_ = SegmentedOptions(dir_.store());
  std::unique_ptr<MvccStore> store_;
  std::unique_ptr<MvccStore::Writer> writer_;
  uint64_t index_ = 0;
  bool blank_ = false;
  base::Rng rng_{1};
};

TEST_F(Segments, TheFormatRisesWithTheFirstCommitAndNotBefore) {
  Close();
  EXPECT_EQ(FormatOnDisk(), 2);
  Open();
  Commit();
  Close();
  EXPECT_EQ(FormatOnDisk(), 3);
  Open();
  Write(1);
  EXPECT_EQ(files().size(), 1);
  EXPECT_TRUE(ReadAll(*store_->NewView()).ok());
}

TEST_F(Segments, AValueOverwrittenInTheSameSegmentIsStoredOnce) {
  options_.segments = MvccStore::SegmentOptions();
  Open();
  Write(200, 10, 1000);
  ASSERT_EQ(files().size(), 1);
  EXPECT_LT(stdfs::file_size(files()[0]), 200 * 1040);
}

TEST_F(Segments, LongValuesAreCompressedEvenAfterIncompressibleOnes) {
  options_.segments = MvccStore::SegmentOptions();
  Open();
  Write(50, 10, 1000);
  const uint64_t before = stdfs::file_size(files().at(0));
  blank_ = true;
  Write(200, 10, 1000);
  EXPECT_LT(stdfs::file_size(files().at(0)) - before, 200 * 150);
  Open();
  EXPECT_TRUE(ReadAll(*store_->NewView()).ok());
  const RangeResult old =
      MustRange(*store_->NewView(), {.key = "k0", .range_end = {}, .revision = 102});
  EXPECT_EQ(old.kvs.at(0).value, "102" + std::string(997, ' '));
  EXPECT_TRUE(store_->Checkpoint(dir_ / "copy").ok());
}

TEST_F(Segments, ACompactionRemovesFilesOnceItIsFlushedAndNobodyReadsThem) {
  Write(1000);
  const size_t all = files().size();
  ASSERT_GT(all, mvcc::HistoryFiles::kOpenMax);
  const uint64_t half = store_->history_bytes(500);
  EXPECT_NEAR(static_cast<double>(store_->history_bytes(0)) / static_cast<double>(half), 2, 0.2);
  auto view = store_->NewView();
  CompactAndFlush(1001);
  EXPECT_EQ(files().size(), all);
  EXPECT_TRUE(ReadAll(*view).ok());
  const uint64_t before = store_->disk_bytes();
  view.reset();
  EXPECT_TRUE(store_->FreeSpace(MvccStore::Pace::kGently));
  EXPECT_EQ(files().size(), all - 1);
  std::atomic<bool> stop = false;
  ASSERT_TRUE(store_->Defragment(&stop).ok());
  EXPECT_EQ(files().size(), 1);
  EXPECT_LT(store_->disk_bytes(), before - half);
  EXPECT_TRUE(ReadAll(*store_->NewView()).ok());
}

TEST_F(Segments, NoFileIsRemovedBeforeItsCompactionIsFlushed) {
  Write(200);
  CHECK_OK(writer_->Compact(201));
  Commit();
  EXPECT_FALSE(store_->FreeSpace(MvccStore::Pace::kAtOnce));
}

TEST_F(Segments, OpenFilesStayWithinTheDescriptorLimit) {
  const auto open_segments = [] {
    return std::ranges::count_if(stdfs::directory_iterator("/proc/self/fd"), [](const auto& fd) {
      std::error_code closed;
      return stdfs::read_symlink(fd, closed).string().find(".history") != std::string::npos;
    });
  };
  options_.segments.segment_bytes_max = options_.segments.segment_bytes_min;
  options_.write_buffer_bytes = size_t{64} << 20;  // So that no flush syncs the segments.
  Open();
  for (int i = 0; i < 30; ++i) {
    Write(100);
    ASSERT_TRUE(ReadAll(*store_->NewView()).ok());
    ASSERT_LE(open_segments(), mvcc::HistoryFiles::kDescriptorsMax);
  }
  ASSERT_GT(files().size(), 2 * mvcc::HistoryFiles::kDescriptorsMax);
  CompactAndFlush(writer_->revision());
  EXPECT_LE(open_segments(), 2) << "one that is removed and open keeps its room";
}

// A scan holds one block in memory, with all its entries decompressed.
TEST_F(Segments, ABlockIsLimitedByItsUncompressedSize) {
  mvcc::HistoryFiles files(PosixFileSystem(), dir_.store());
  const MvccStore::SegmentOptions options;
  mvcc::HistoryAppender appender(&files, options, {.first_revision = 2, .last = {}, .tail = {}});
  const std::string record(options.block_bytes / 2, ' ');
  for (int64_t revision = 2; revision < 23; ++revision) {
    appender.AssignPosition({revision, 0});
    appender.Append("k", record, {}, 0);
  }
  EXPECT_EQ(appender.Write().value().blocks.size(), 10);
  EXPECT_LT(files.bytes(), options.block_bytes);
}

TEST_F(Segments, NoRevisionThatIsKeptLosesItsSegment) {
  Write(120);
  for (int64_t revision = 2; revision <= 121 && !HasFailure(); ++revision) {
    CompactAndFlush(revision);
    if (revision % 10 == 0) Open();
    EXPECT_TRUE(ReadAll(*store_->NewView()).ok()) << revision;
  }
}

TEST_F(Segments, LargeValuesAndRevisionsLargerThanASegment) {
  Write(6, 2, size_t{3} << 20);
  EXPECT_TRUE(ReadAll(*store_->NewView()).ok());
  EXPECT_EQ(MustDelete(*writer_, "k", "l"), 2);
  Commit();
  ASSERT_TRUE(store_->Checkpoint(dir_ / "copy").ok());
  RangeOptions before = Everything();
  before.revision = 7;
  before.sum_bytes = true;
  const auto copy = MustOpen(SegmentedOptions(dir_ / "copy"));
  EXPECT_EQ(MustRange(*copy->NewView(), before).bytes, 2 * (2 + (3 << 20)));
}

TEST_F(Segments, ACheckpointLinksWhatItNeedsAndNeitherSideWritesToTheOthersFiles) {
  Write(200);
  const auto keeps_all = store_->NewView();
  CompactAndFlush(100);
  ASSERT_TRUE(store_->Checkpoint(dir_ / "copy").ok());
  const std::vector<std::string> copied = SegmentsIn(dir_ / "copy");
  EXPECT_LT(copied.size(), files().size());
  std::vector<std::string> bytes;
  for (const std::string& path : copied) {
    EXPECT_EQ(stdfs::hard_link_count(path), path == copied.back() ? 1 : 2);
    bytes.push_back(BytesIn(path));
  }
  Write(100);
  const auto copy = MustOpen(SegmentedOptions(dir_ / "copy"));
  const auto its_writer = copy->NewWriter();
  MustPut(*its_writer, "k0", "202");
  MustCommit(*its_writer, index_);
  for (size_t i = 0; i < copied.size(); ++i) EXPECT_EQ(BytesIn(copied[i]), bytes[i]);
  EXPECT_TRUE(ReadAll(*copy->NewView()).ok());
  EXPECT_TRUE(ReadAll(*store_->NewView()).ok());
}

TEST_F(Segments, OpenReportsAMissingOrTruncatedSegmentAndRemovesNothing) {
  Write(100);
  Close();
  const std::vector<std::string> all = files();
  for (const std::string& path : all) {
    const std::string bytes = BytesIn(path);
    stdfs::resize_file(path, bytes.size() - 1);
    const Damage cut = DamageAtOpen();
    EXPECT_EQ(Describe(cut), fmt::format("{0} bytes {1} to {1}: {2}", path, bytes.size() - 1,
                                         "this segment of the history is cut short"));
    stdfs::remove(path);
    EXPECT_EQ(DamageAtOpen().file, path);
    std::ofstream(path, std::ios::binary) << bytes;
  }
  EXPECT_EQ(files(), all);
  Open();
  EXPECT_TRUE(ReadAll(*store_->NewView()).ok());
}

TEST_F(Segments, ASegmentOfAnotherStoreIsRejected) {
  Write(100);
  Close();
  stdfs::rename(dir_.store(), dir_ / "other");
  rng_ = base::Rng(1);
  Open();
  Write(100);
  Close();
  const std::string ours = files().at(1);
  const std::string theirs = SegmentsIn(dir_ / "other").at(1);
  const std::string header = BytesIn(ours).substr(0, mvcc::kSegmentHeaderBytes);
  ASSERT_EQ(stdfs::file_size(ours), stdfs::file_size(theirs));
  stdfs::copy_file(theirs, ours, stdfs::copy_options::overwrite_existing);
  EXPECT_THAT(DamageAtOpen().what, ::testing::HasSubstr("of another store"));
  // The other store's entries are also rejected if they follow this store's header.
  std::ofstream(ours, std::ios::binary) << header << BytesIn(theirs).substr(header.size());
  Open();
  EXPECT_EQ(DamageOf(ReadAll(*store_->NewView())).value().file, ours);
}

TEST_F(Segments, EveryFlippedBitIsReportedWithItsFileAndOffset) {
  Write(12, 3, 20);
  Close();
  const std::string path = files().at(0);
  const auto expect_reported = [&path](const absl::Status& status, size_t offset) {
    const Damage damage = DamageOf(status).value_or(Damage());
    EXPECT_TRUE(damage.part == Damage::Part::kData && damage.file == path &&
                damage.first_byte <= offset && offset <= damage.last_byte)
        << offset << ": " << status;
  };
  for (size_t offset = 0; offset < mvcc::kSegmentHeaderBytes; offset += 4) {
    FlipBit(path, offset);
    expect_reported(MvccStore::Open(options_).status(), offset);
    FlipBit(path, offset);
  }
  Open();
  for (size_t offset = mvcc::kSegmentHeaderBytes; offset < stdfs::file_size(path); ++offset) {
    FlipBit(path, offset);
    expect_reported(ReadAll(*store_->NewView()), offset);
    RangeOptions first = Everything();
    first.revision = 1;
    RangeResult result;
    expect_reported(store_->NewView()->Range(first, &result), offset);
    // Corrupt data must not reach other members through a checkpoint.
    if (offset % 50 == 0) {
      expect_reported(store_->Checkpoint(dir_ / std::to_string(offset)).status(), offset);
    }
    FlipBit(path, offset);
  }
}

TEST(SegmentCodec, OnlyExactSegmentFileNamesAreParsed) {
  EXPECT_EQ(mvcc::ParseSegmentFileName(mvcc::SegmentFileName(UINT64_MAX)), UINT64_MAX);
  for (const char* name : {"", "0.history", "000000000000000G.history", "000000000000000A.history",
                           "0000000000000000.history~", "0000000000000000.sst"}) {
    EXPECT_FALSE(mvcc::ParseSegmentFileName(name).has_value()) << name;
  }
}

TEST(SegmentCodec, AnEntryDecodesOnlyIfCompleteAndAtItsPosition) {
  const std::string before(600, 'b');
  for (const bool compress : {false, true}) {
    std::string bytes;
    std::vector<char> decompressed;
    const auto decode = [&](uint64_t id, uint64_t position, std::string_view given) {
      return mvcc::DecodeSegmentEntry(id, position, given, &decompressed);
    };
    EXPECT_EQ(mvcc::AppendSegmentEntry(7, 100, {"key", "record", 0, before}, compress, &bytes),
              compress);
    EXPECT_EQ(mvcc::SegmentEntryBytes(bytes), bytes.size());
    EXPECT_EQ(decode(7, 100, bytes).value_or(mvcc::SegmentEntry()).previous, before);
    EXPECT_FALSE(decode(8, 100, bytes).has_value());
    EXPECT_FALSE(decode(7, 101, bytes).has_value());
    for (size_t size = 0; size < bytes.size(); ++size) {
      EXPECT_FALSE(decode(7, 100, bytes.substr(0, size)).has_value());
    }
  }
}

}  // namespace
}  // namespace holdfast::storage
