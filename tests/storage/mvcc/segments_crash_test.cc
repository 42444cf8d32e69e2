// Tests a store whose history segments are on a fake file system that loses unsynced data.
// RocksDB's own files are on the real file system, so everything that it has flushed survives. That
// is the worst case for the segments.
#include <memory>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "base/rng.h"
#include "storage/damage.h"
#include "tests/storage/log/fault_file_system.h"
#include "tests/storage/mvcc/mvcc_test_util.h"
#include "tests/storage/mvcc/mvcc_twin.h"

namespace holdfast::storage {
namespace {

// Wraps FaultFileSystem in a mutex. It is not thread-safe, and RocksDB's flushes sync from their
// own threads.
class LockedFileSystem : public FileSystem {
 public:
  explicit LockedFileSystem(uint64_t seed) : inner_(seed) {}

  template <class Work>
  auto With(Work work) {
    const std::lock_guard lock(mutex_);
    return work(inner_);
  }

  absl::Status CreateDir(const std::string& dir) override {
    return With([&](auto& fs) { return fs.CreateDir(dir); });
  }
  absl::StatusOr<std::vector<std::string>> List(const std::string& dir) override {
    return With([&](auto& fs) { return fs.List(dir); });
  }
  absl::StatusOr<std::unique_ptr<File>> Open(const std::string& path, OpenMode mode) override {
    auto file = With([&](auto& fs) { return fs.Open(path, mode); });
    if (!file.ok()) return file;
    return std::make_unique<LockedFile>(*std::move(file), &mutex_);
  }
  absl::Status Rename(const std::string& from, const std::string& to) override {
    return With([&](auto& fs) { return fs.Rename(from, to); });
  }
  absl::Status Remove(const std::string& path) override {
    return With([&](auto& fs) { return fs.Remove(path); });
  }
  absl::Status SyncDir(const std::string& dir) override {
    return With([&](auto& fs) { return fs.SyncDir(dir); });
  }
  absl::StatusOr<std::unique_ptr<FileLock>> Lock(const std::string& path) override {
    return With([&](auto& fs) { return fs.Lock(path); });
  }

 private:
  class LockedFile : public File {
   public:
    LockedFile(std::unique_ptr<File> file, std::mutex* mutex)
        : file_(std::move(file)), mutex_(mutex) {}

    absl::Status WriteAt(uint64_t offset, std::string_view bytes) override {
      const std::lock_guard lock(*mutex_);
      return file_->WriteAt(offset, bytes);
    }
    absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t n) const override {
      const std::lock_guard lock(*mutex_);
      return file_->ReadAt(offset, n);
    }
    absl::Status SyncData() override {
      const std::lock_guard lock(*mutex_);
      return file_->SyncData();
    }
    absl::StatusOr<uint64_t> Size() const override {
      const std::lock_guard lock(*mutex_);
      return file_->Size();
    }
    absl::Status Allocate(uint64_t /*bytes*/) override { return absl::UnimplementedError(""); }
    absl::StatusOr<uint64_t> WrittenEnd() const override { return Size(); }
    void DropCache(uint64_t /*offset*/, uint64_t /*bytes*/) const override {}

   private:
    const std::unique_ptr<File> file_;
    std::mutex* const mutex_;
  };

  std::mutex mutex_;
  FaultFileSystem inner_;
};

using Fault = FaultFileSystem::Fault;

TEST(SegmentReads, OnlyAnErrorOfTheDiskIsDamage) {
  const StoreDir dir;
  LockedFileSystem fs(/*seed=*/1);
  const auto store = MustOpen(SegmentedOptions(dir.store(), &fs));
  const auto writer = store->NewWriter();
  MustPut(*writer, "k", "v");
  MustCommit(*writer, 1);
  const auto scan = [&](absl::Status error) {
    fs.With([&](auto& inner) { inner.FailNextRead(error); });
    return store->NewView()->ScanHistory(
        1, [](std::string_view) { return true; }, [](const EventView&) { return true; });
  };
  const absl::Status no_memory = scan(absl::InternalError("read: Cannot allocate memory"));
  EXPECT_TRUE(absl::IsInternal(no_memory)) << no_memory;
  EXPECT_FALSE(DamageOf(no_memory).has_value());
  EXPECT_TRUE(DamageOf(scan(absl::DataLossError("read: Input/output error"))).has_value());
  EXPECT_TRUE(scan(absl::OkStatus()).ok());
}

// A store that crashes repeatedly. The workload of one seed stands in for the Raft log: after each
// crash, it is replayed from the store's applied index.
class CrashingStore {
 public:
  explicit CrashingStore(uint64_t seed) : seed_(seed), rng_(seed + 1), fs_(seed) {}

  // Opens the store, compares it with the reference model (MvccTwin), and writes until the nth file
  // operation fails with `fault`.
  void RunUntilFault(uint64_t nth, Fault fault) {
    const auto opened = MvccStore::Open(SegmentedOptions(dir_.store(), &fs_));
    ASSERT_TRUE(opened.ok()) << opened.status();
    MvccStore& store = **opened;
    uint64_t index = store.applied().index.value;
    ASSERT_GE(index, flushed_index_);
    TwinWorkload workload(seed_);
    MvccTwin twin;
    for (uint64_t step = 1; step <= index; ++step) workload.Step(twin, nullptr);
    ExpectSameContents(store, twin);

    fs_.With([&](auto& fs) { fs.FailAt(nth, fault); });
    const auto writer = store.NewWriter();
    absl::Status status;
    while (status.ok() && !fs_.With([](auto& fs) { return fs.fault_hit(); })) {
      workload.Step(twin, writer.get());
      ++index;
      if (rng_.OneIn(3)) status = writer->Commit(Index(index), Term(1));
      if (!status.ok() || !rng_.OneIn(20)) continue;
      const absl::StatusOr<Index> flushed = store.Flush();
      if (flushed.ok()) flushed_index_ = flushed->value;
      status = flushed.status();
      while (store.FreeSpace(MvccStore::Pace::kGently)) {
      }
    }
    // A failed write must never be reported as damage of the data on disk.
    EXPECT_FALSE(DamageOf(status).has_value()) << status;
    if (!status.ok()) {
      EXPECT_FALSE(store.Flush().ok());
    }
  }

  void Crash(bool power_cut) {
    fs_.With([&](auto& fs) { power_cut ? fs.PowerCut() : fs.KillProcess(); });
  }
  uint64_t flushed_index() const { return flushed_index_; }

 private:
  const uint64_t seed_;
  base::Rng rng_;
  StoreDir dir_;
  LockedFileSystem fs_;
  uint64_t flushed_index_ = 0;  // The Raft log may be truncated up to this index.
};

void CrashAgainAndAgain(Fault fault) {
  const uint64_t seed = TestSeed();
  CrashingStore store(seed);
  base::Rng rng(seed);
  // The test uses few crashes, because RocksDB waits a second after each failed flush. Every other
  // crash hits the first operations after a start, one by one.
  constexpr uint64_t kFarEnough = 300;
  for (uint64_t round = 0; round < 100 && !::testing::Test::HasFailure(); ++round) {
    if (round >= 16 && store.flushed_index() > kFarEnough) break;
    const uint64_t nth = round % 2 == 0 ? 20 + rng.Below(60) : 1 + round / 2;
    SCOPED_TRACE(fmt::format("operation {}", nth));
    store.RunUntilFault(nth, fault);
    store.Crash(/*power_cut=*/!rng.OneIn(4));
  }
  EXPECT_GT(store.flushed_index(), kFarEnough);
}

TEST(SegmentCrashes, APowerCutOrAKillLosesNothingThatWasFlushed) {
  CrashAgainAndAgain(Fault::kPowerCut);
}
TEST(SegmentCrashes, AFailedWriteOrSyncLosesNothingThatWasFlushed) {
  CrashAgainAndAgain(Fault::kIoError);
}
TEST(SegmentCrashes, AFullDiskLosesNothingThatWasFlushed) { CrashAgainAndAgain(Fault::kDiskFull); }

}  // namespace
}  // namespace holdfast::storage
