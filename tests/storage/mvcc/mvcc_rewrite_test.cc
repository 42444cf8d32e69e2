// Tests that a defragmentation does not block the compactions that concurrent writes need.
#include "storage/mvcc/mvcc_rewrite.h"

#include <gtest/gtest.h>
#include <rocksdb/compaction_filter.h>
#include <rocksdb/listener.h>

#include <atomic>
#include <filesystem>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "absl/synchronization/notification.h"
#include "storage/mvcc/mvcc_database.h"
#include "storage/mvcc/mvcc_options.h"
#include "storage/mvcc/rocksdb_open.h"
#include "tests/eventually.h"
#include "tests/storage/mvcc/mvcc_test_util.h"

namespace holdfast::storage {
namespace {

constexpr char kRewritten[] = "rewritten";
constexpr char kWritten[] = "written";
// Enough flushes for RocksDB to detect pressure, but far fewer than the 20 at which it slows
// writes.
constexpr int kFlushes = 10;

// Pauses a compaction in the middle of a file.
class HoldingFilter : public rocksdb::CompactionFilter {
 public:
  const char* Name() const override { return "HoldingFilter"; }
  bool Filter(int, const rocksdb::Slice&, const rocksdb::Slice&, std::string*,
              bool*) const override {
    if (!reached.HasBeenNotified()) reached.Notify();
    open.WaitForNotification();
    return false;
  }
  mutable absl::Notification reached;
  absl::Notification open;
};

class CompactionsOfWritten : public rocksdb::EventListener {
 public:
  void OnCompactionCompleted(rocksdb::DB*, const rocksdb::CompactionJobInfo& info) override {
    if (info.cf_name == kWritten) ++count;
  }
  std::atomic<int> count = 0;
};

TEST(FileRewriter, DoesNotBlockTheCompactionsThatWritesNeed) {
  StoreDir dir;
  std::filesystem::create_directories(dir.store());
  mvcc::RocksOptions options =
      mvcc::MakeRocksOptions(StoreOptions(dir.store()), std::make_shared<mvcc::ReclaimHorizon>(),
                             std::make_shared<mvcc::BackgroundErrors>());
  HoldingFilter filter;
  const auto compactions = std::make_shared<CompactionsOfWritten>();
  options.db.listeners.push_back(compactions);
  rocksdb::ColumnFamilyOptions held = options.meta;
  held.compaction_filter = &filter;
  std::vector<rocksdb::ColumnFamilyHandle*> families;
  std::unique_ptr<rocksdb::DB> db;
  const auto open = [&](auto* into) {
    return rocksdb::DB::Open(options.db, dir.store(),
                             {{rocksdb::kDefaultColumnFamilyName, options.meta},
                              {kRewritten, held},
                              {kWritten, options.meta}},
                             &families, into);
  };
  ASSERT_TRUE(mvcc::OpenInto(&db, open).ok());
  rocksdb::WriteOptions no_wal;
  no_wal.disableWAL = true;
  const auto write = [&](rocksdb::ColumnFamilyHandle* family) {
    ASSERT_TRUE(db->Put(no_wal, family, "key", "value").ok());
    ASSERT_TRUE(db->Flush(rocksdb::FlushOptions(), {family}).ok());
  };
  write(families[1]);
  const std::atomic<bool> stop = false;
  std::thread rewriting([&] {
    EXPECT_TRUE(mvcc::FileRewriter(db.get(), families[1], &stop).Run(nullptr, true).ok());
  });
  filter.reached.WaitForNotification();
  for (int i = 0; i < kFlushes; ++i) write(families[2]);
  EXPECT_TRUE(Eventually([&] { return compactions->count > 0; }));
  filter.open.Notify();
  rewriting.join();
  for (rocksdb::ColumnFamilyHandle* family : families) {
    EXPECT_TRUE(db->DestroyColumnFamilyHandle(family).ok());
  }
}

}  // namespace
}  // namespace holdfast::storage
