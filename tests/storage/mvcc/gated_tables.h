// Test helpers that pause RocksDB in the middle of a write, by means of custom memtables, and that
// detect when another thread is blocked by that write.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <fstream>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <thread>

#include <fmt/format.h>
#include <gtest/gtest.h>
#include <rocksdb/memtablerep.h>
#include <unistd.h>

#include "absl/synchronization/mutex.h"
#include "tests/eventually.h"

namespace holdfast::storage {

// Pauses a RocksDB write before the first record of its last column family. StopTheNextWrite arms
// the gate, AwaitWrite waits until a write has paused, and Open lets it continue.
class Gate {
 public:
  // A write pauses only once this many different memtables have been reached since arming. A
  // commit writes `current` and `meta`; its history goes to a segment.
  static constexpr size_t kColumnFamilies = 2;

  void StopTheNextWrite() {
    absl::MutexLock lock(&mu_);
    armed_ = true;
    written_.clear();
  }
  void AwaitWrite() {
    absl::MutexLock lock(&mu_);
    mu_.Await(absl::Condition(&stopped_));
  }
  void Open() {
    absl::MutexLock lock(&mu_);
    armed_ = false;
  }

  // Called before each record is inserted into the memtable `table`. Blocks if the write must
  // pause.
  void BeforeInsert(const void* table) {
    absl::MutexLock lock(&mu_);
    if (!armed_) return;
    written_.insert(table);
    if (written_.size() < kColumnFamilies) return;
    stopped_ = true;
    mu_.Await(absl::Condition(
        +[](bool* armed) { return !*armed; }, &armed_));
  }

 private:
  absl::Mutex mu_;
  bool armed_ ABSL_GUARDED_BY(mu_) = false;
  bool stopped_ ABSL_GUARDED_BY(mu_) = false;
  std::set<const void*> written_ ABSL_GUARDED_BY(mu_);
};

// A memtable that wraps RocksDB's skip list, and calls the gate before each insert.
class GatedTable : public rocksdb::MemTableRep {
 public:
  GatedTable(rocksdb::MemTableRep* table, rocksdb::Allocator* allocator, Gate* gate)
      : MemTableRep(allocator), table_(table), gate_(gate) {}

  rocksdb::KeyHandle Allocate(const size_t len, char** buf) override {
    return table_->Allocate(len, buf);
  }
  void Insert(rocksdb::KeyHandle handle) override { InsertKey(handle); }
  bool InsertKey(rocksdb::KeyHandle handle) override {
    gate_->BeforeInsert(this);
    return table_->InsertKey(handle);
  }
  bool InsertKeyWithHint(rocksdb::KeyHandle handle, void** hint) override {
    gate_->BeforeInsert(this);
    return table_->InsertKeyWithHint(handle, hint);
  }
  bool Contains(const char* key) const override { return table_->Contains(key); }
  void Get(const rocksdb::LookupKey& key, void* arg,
           bool (*callback)(void* arg, const char* entry)) override {
    table_->Get(key, arg, callback);
  }
  size_t ApproximateMemoryUsage() override { return table_->ApproximateMemoryUsage(); }
  Iterator* GetIterator(rocksdb::Arena* arena) override { return table_->GetIterator(arena); }

 private:
  const std::unique_ptr<rocksdb::MemTableRep> table_;
  Gate* const gate_;
};

// A factory of gated memtables, for MvccStore::Options::memtables. `gate` must outlive the store.
class GatedTables : public rocksdb::MemTableRepFactory {
 public:
  explicit GatedTables(Gate* gate) : gate_(gate) {}
  const char* Name() const override { return "GatedTables"; }
  bool CanHandleDuplicatedKey() const override { return true; }
  using MemTableRepFactory::CreateMemTableRep;
  rocksdb::MemTableRep* CreateMemTableRep(const rocksdb::MemTableRep::KeyComparator& comparator,
                                          rocksdb::Allocator* allocator,
                                          const rocksdb::SliceTransform* transform,
                                          rocksdb::Logger* logger) override {
    return new GatedTable(lists_.CreateMemTableRep(comparator, allocator, transform, logger),
                          allocator, gate_);
  }

 private:
  rocksdb::SkipListFactory lists_;
  Gate* const gate_;
};

// Returns the kernel's status lines for a thread of this process: whether it is sleeping, and how
// often it has slept.
inline std::string StateOf(pid_t thread) {
  std::ifstream file(fmt::format("/proc/self/task/{}/status", thread));
  std::string line, state;
  while (std::getline(file, line)) {
    if (line.starts_with("State:") || line.starts_with("voluntary_ctxt_switches:")) state += line;
  }
  return state;
}

// Runs `act` on a new thread, and returns that thread once it has finished or is blocked. The
// caller must join it.
inline std::thread StartUntilItWaits(const std::function<void()>& act) {
  // The thread counts as blocked once this many polls in a row find it in the same sleep.
  constexpr int kPolls = 20;
  struct Seen {
    std::atomic<pid_t> thread = 0;
    std::atomic<bool> done = false;
  };
  const auto seen = std::make_shared<Seen>();
  std::thread actor([seen, act] {
    seen->thread = gettid();
    act();
    seen->done = true;
  });
  std::string before;
  int same = 0;
  EXPECT_TRUE(Eventually([&] {
    if (seen->done) return true;
    const std::string now = StateOf(seen->thread);
    same = now == before && now.find("sleeping") != std::string::npos ? same + 1 : 0;
    before = now;
    return same >= kPolls;
  }));
  return actor;
}

}  // namespace holdfast::storage
