// Tests that writes, flushes and checkpoints end while compactions are postponed (Store D6).
#include "storage/mvcc/level0_pressure.h"

#include <gtest/gtest.h>
#include <rocksdb/sst_file_manager.h>
#include <rocksdb/write_batch.h>

#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "base/check.h"
#include "storage/mvcc/mvcc_database.h"
#include "tests/storage/mvcc/mvcc_test_util.h"

namespace holdfast::storage {
namespace {

class PostponedCompactions : public testing::Test {
 protected:
  // RocksDB's own stalls would stop writes at 36 files.
  static constexpr int kSmallFlushes = 60;
  static constexpr size_t kLargeValueBytes = size_t{2} << 20;

  // Level 0 begins with a large file that overlaps all later ones.
  PostponedCompactions() {
    Open();
    WriteAndFlush("key", std::string(kLargeValueBytes, 'x'));
  }

  void Open() {
    database_.reset();
    AppliedState applied;
    auto opened = mvcc::Database::Open(StoreOptions(dir_.store()), &applied);
    CHECK_OK(opened.status());
    database_ = *std::move(opened);
  }

  // As LimitCompactionsToFreeSpace does on a disk with so much room.
  void LeaveRoom(uint64_t bytes) {
    constexpr uint64_t kUnreachable = uint64_t{1} << 60;
    const auto files = database_->db()->GetDBOptions().sst_file_manager;
    files->SetCompactionBufferSize(kUnreachable - files->GetTotalSize() - bytes);
    files->SetMaxAllowedSpaceUsage(kUnreachable);
  }

  void WriteAndFlush(const std::string& key, const std::string& value) {
    rocksdb::WriteBatch batch;
    CHECK(batch.Put(database_->current(), key, value).ok());
    CHECK(batch.Put(database_->current(), "last", key).ok());
    CHECK_OK(database_->Write(&batch));
    CHECK_OK(database_->Flush());
  }

  void FlushSmallWrites() {
    for (int i = 0; i < kSmallFlushes; ++i) WriteAndFlush("key" + std::to_string(i), "small");
  }

  int Level0Files() const {
    rocksdb::ColumnFamilyMetaData family;
    database_->db()->GetColumnFamilyMetaData(database_->current(), &family);
    return static_cast<int>(family.levels.front().files.size());
  }

  std::string Stored(const std::string& key) const {
    std::string value;
    EXPECT_TRUE(database_->db()->Get({}, database_->current(), key, &value).ok()) << key;
    return value;
  }

  StoreDir dir_;
  std::unique_ptr<mvcc::Database> database_;
};

TEST_F(PostponedCompactions, NothingWaitsForThem) {
  LeaveRoom(0);
  FlushSmallWrites();
  EXPECT_EQ(Level0Files(), kSmallFlushes + 1);
  AppliedState applied;
  EXPECT_TRUE(database_->Checkpoint(dir_.store() + "-copy", &applied).ok());
}

TEST_F(PostponedCompactions, SmallFilesAreMergedMeanwhile) {
  LeaveRoom(kLargeValueBytes / 2);
  FlushSmallWrites();
  EXPECT_LT(Level0Files(), kSmallFlushes / 2);
  Open();
  EXPECT_EQ(Stored("key").size(), kLargeValueBytes);
  EXPECT_EQ(Stored("last"), "key" + std::to_string(kSmallFlushes - 1));
  for (int i = 0; i < kSmallFlushes; ++i) EXPECT_EQ(Stored("key" + std::to_string(i)), "small");
}

}  // namespace
}  // namespace holdfast::storage
