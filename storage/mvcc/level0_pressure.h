// Keeps the number of files in RocksDB's level 0 low, without ever waiting for a compaction that
// has not begun (Store D6).
//
// RocksDB's own write stalls wait for a compaction that is merely due. On a nearly full disk, that
// one is postponed (compaction_space.h), and writes and flushes would wait until space is freed.
// So those stalls are off, and this class takes their place. Thread-safe.
#pragma once

#include <atomic>
#include <cstddef>
#include <vector>

#include <rocksdb/db.h>
#include <rocksdb/listener.h>

namespace holdfast::storage::mvcc {

// Turns RocksDB's stalls for compactions off.
void DisableWriteStalls(rocksdb::ColumnFamilyOptions* family);

// It must be one of the database's listeners.
class Level0Pressure : public rocksdb::EventListener {
 public:
  // How many files beyond those that start a compaction slow writes down, and how many stop them.
  // These and the rate are RocksDB's defaults.
  static constexpr int kSlowdownFiles = 16;
  static constexpr int kStopFiles = 32;
  static constexpr double kSlowBytesPerSecond = 16 << 20;

  // Call this once, before any of the two methods below.
  void Attach(rocksdb::DB* db, const std::vector<rocksdb::ColumnFamilyHandle*>& families);

  // Call this before a write of `bytes`. If level 0 is crowded, it delays the caller, but only
  // while a compaction is running.
  void DelayWrite(size_t bytes) const;
  // Call this after a flush. If level 0 is crowded and no compaction is running, it merges the
  // newest small files there, which needs little space. Otherwise each flush of a single deletion
  // would leave a file that every read has to look at.
  rocksdb::Status MergeSmallFiles() const;

  void OnCompactionBegin(rocksdb::DB* db, const rocksdb::CompactionJobInfo& job) override;
  void OnCompactionCompleted(rocksdb::DB* db, const rocksdb::CompactionJobInfo& job) override;

 private:
  struct Family {
    rocksdb::ColumnFamilyHandle* handle = nullptr;
    int compaction_trigger = 0;
  };

  // Returns the number of files in level 0 beyond those that start a compaction.
  int ExcessFiles(const Family& family) const;

  rocksdb::DB* db_ = nullptr;
  std::vector<Family> families_;
  std::atomic<int> running_ = 0;  // RocksDB's own compactions, without those of a defragmentation.
};

}  // namespace holdfast::storage::mvcc
