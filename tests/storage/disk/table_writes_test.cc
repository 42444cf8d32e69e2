// Tests how RocksDB's table files are written to disk and how they are deleted (Store D2 and D3).
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <atomic>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>
#include <string_view>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "base/check.h"
#include "base/rng.h"
#include "tests/storage/mvcc/mvcc_test_util.h"

namespace holdfast::storage {
namespace {

// These count the calls of all threads, because RocksDB works on its own threads.
std::atomic<int> chunks_that_waited = 0;
std::atomic<int> tables_trashed = 0;

}  // namespace

// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name)
extern "C" int sync_file_range(int fd, off64_t offset, off64_t bytes, unsigned flags) {
  if (flags == (SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE)) ++chunks_that_waited;
  return static_cast<int>(::syscall(SYS_sync_file_range, fd, offset, bytes, flags));
}

extern "C" int rename(const char* from, const char* to) noexcept {
  if (std::string_view(to).ends_with(".sst.trash")) ++tables_trashed;
  return ::renameat(AT_FDCWD, from, AT_FDCWD, to);
}
// NOLINTEND(readability-inconsistent-declaration-parameter-name)

namespace {

class TableWrites : public ::testing::Test {
 protected:
  TableWrites() { Open(); }

  void Open() {
    writer_.reset();
    store_.reset();
    store_ = MustOpen(MvccStore::Options{.dir = dir_.store()});
    writer_ = store_->NewWriter();
    chunks_that_waited = tables_trashed = 0;
  }

  // Writes and flushes a table, with the same keys each time and values that do not compress.
  void WriteTable(int kibibytes) {
    for (int key = 0; key < kibibytes; ++key) {
      std::string value(1024, '\0');
      for (char& byte : value) byte = static_cast<char>(rng_.Next());
      MustPut(*writer_, fmt::format("k{}", key), value);
    }
    MustCommit(*writer_, ++index_);
    CHECK_OK(store_->Flush().status());
  }

  StoreDir dir_;
  base::Rng rng_{1};
  uint64_t index_ = 0;
  std::unique_ptr<MvccStore> store_;
  std::unique_ptr<MvccStore::Writer> writer_;
};

TEST_F(TableWrites, EachChunkWaitsForThePreviousOne) {
  WriteTable(6 << 10);
  EXPECT_GE(chunks_that_waited, 3);
}

// Store V4. A table ends with the type of its checksums (1 byte), two block handles (40 bytes), the
// format version (4 bytes) and a magic number (8 bytes).
TEST_F(TableWrites, TablesHaveTheFormatThatEverySupportedRocksDbReads) {
  WriteTable(10);
  std::atomic<bool> stop = false;
  ASSERT_TRUE(store_->Defragment(&stop).ok());
  WriteTable(10);
  writer_.reset();
  store_.reset();
  int tables = 0;
  for (const auto& entry : std::filesystem::recursive_directory_iterator(dir_.store())) {
    if (entry.path().extension() != ".sst") continue;
    ++tables;
    std::string footer(53, '\0');
    std::ifstream file(entry.path(), std::ios::binary);
    ASSERT_TRUE(file.seekg(-53, std::ios::end).read(footer.data(), 53));
    EXPECT_EQ(footer[0], 4) << "the checksums are not XXH3";
    EXPECT_EQ(footer.substr(41, 4), std::string("\5\0\0\0", 4));
  }
  EXPECT_GE(tables, 2);
}

TEST_F(TableWrites, CompactedTablesAreDeletedThroughTheTrash) {
  // RocksDB stalls writes long before this many tables are waiting for a compaction.
  for (int table = 0; table < 200 && tables_trashed == 0; ++table) WriteTable(10);
  EXPECT_GT(tables_trashed, 0);
}

TEST_F(TableWrites, ADefragmentationFreesAtOnce) {
  WriteTable(10);
  std::atomic<bool> stop = false;
  // After one defragmentation and a restart, RocksDB has nothing to compact by itself.
  ASSERT_TRUE(store_->Defragment(&stop).ok());
  Open();
  ASSERT_TRUE(store_->Defragment(&stop).ok());
  EXPECT_EQ(tables_trashed, 0);
}

}  // namespace
}  // namespace holdfast::storage
