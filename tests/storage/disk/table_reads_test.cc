// Tests lookups of many keys at once (Store D1), with a fake page cache whose contents the test
// controls.
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/check.h"
#include "base/rng.h"
#include "base/strings.h"
#include "storage/damage.h"
#include "tests/seed.h"
#include "tests/storage/mvcc/mvcc_test_util.h"

namespace holdfast::storage {
namespace {

enum class Cached { kAll, kHalf, kNothing, kCannotTell };

struct Disk {
  std::function<Cached()> cached;
  bool broken = false;
  size_t reads = 0;
  std::set<std::pair<int, off_t>> requested;
  // One letter for each call: 'a' requested an uncached block, and 'w' waited for such a block.
  std::string calls;
};
// Applies only to the test's thread. RocksDB's own threads use the real disk.
thread_local Disk* fake_disk = nullptr;

}  // namespace

// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name)
extern "C" ssize_t preadv2(int fd, const iovec* into, int /*count*/, off_t offset, int flags) {
  CHECK(flags == RWF_NOWAIT);
  const Cached cached = fake_disk != nullptr ? fake_disk->cached() : Cached::kAll;
  std::memset(into->iov_base, '?', into->iov_len);
  if (cached == Cached::kHalf || cached == Cached::kNothing) {
    fake_disk->requested.emplace(fd, offset);
    fake_disk->calls += 'a';
  }
  if (cached == Cached::kNothing || cached == Cached::kCannotTell) {
    errno = cached == Cached::kNothing ? EAGAIN : EOPNOTSUPP;
    return -1;
  }
  const size_t bytes = cached == Cached::kHalf ? into->iov_len / 2 : into->iov_len;
  return ::syscall(SYS_pread64, fd, into->iov_base, bytes, offset);
}

extern "C" ssize_t pread(int fd, void* into, size_t bytes, off_t offset) {
  if (fake_disk != nullptr) ++fake_disk->reads;
  if (fake_disk != nullptr && fake_disk->requested.contains({fd, offset})) {
    fake_disk->calls += 'w';
    errno = EIO;
    if (fake_disk->broken) return -1;
  }
  return ::syscall(SYS_pread64, fd, into, bytes, offset);
}
// NOLINTEND(readability-inconsistent-declaration-parameter-name)

namespace {

class TableReads : public ::testing::Test {
 protected:
  static constexpr uint64_t kKeys = 3000;

  ~TableReads() override { fake_disk = nullptr; }

  static std::string Key(uint64_t number) { return fmt::format("k{:05}", number); }

  // Each round writes a table file that shadows the previous one, so a lookup that skips a file
  // returns an old value.
  void Fill(int rounds) {
    MvccStore::Options options = {.dir = dir_.store()};
    options.block_cache_bytes = options.record_cache_bytes = 0;
    store_ = MustOpen(options);
    auto writer = store_->NewWriter();
    for (int round = 0; round < rounds; ++round) {
      for (uint64_t number = 0; number < kKeys; ++number) {
        if (round > 0 && !rng_.OneIn(3)) continue;
        if (round > 0 && rng_.OneIn(5)) {
          MustDelete(*writer, Key(number));
          model_.erase(Key(number));
        } else {
          MustPut(*writer, Key(number), model_[Key(number)] = fmt::format("{:200}", rng_.Next()));
        }
      }
      MustCommit(*writer, static_cast<uint64_t>(round) + 1);
      CHECK_OK(store_->Flush().status());
    }
    // Reopens the store, because otherwise the write buffer would serve the reads.
    writer.reset();
    store_.reset();
    store_ = MustOpen(options);
    fake_disk = &disk_;
  }
  // Returns keys that are in different, non-adjacent blocks.
  static std::vector<std::string> FarApart() {
    std::vector<std::string> keys;
    for (uint64_t number = 0; number < kKeys; number += 100) keys.push_back(Key(number));
    return keys;
  }
  absl::Status GetMany(const std::vector<std::string>& keys,
                       absl::FunctionRef<bool(size_t, const KeyValueView*)> visit) const {
    return store_->NewView()->GetMany(std::vector<std::string_view>(keys.begin(), keys.end()),
                                      visit);
  }
  void ExpectEachKeyVisitedOnce(const std::vector<std::string>& keys) const {
    std::vector<int> visits(keys.size());
    const absl::Status status = GetMany(keys, [&](size_t i, const KeyValueView* kv) {
      ++visits[i];
      const auto right = model_.find(keys[i]);
      EXPECT_EQ(kv != nullptr ? kv->value : "none", right != model_.end() ? right->second : "none");
      return true;
    });
    EXPECT_TRUE(status.ok()) << status;
    EXPECT_THAT(visits, ::testing::Each(1));
  }

  StoreDir dir_;
  base::Rng rng_{TestSeed()};
  Disk disk_;
  std::map<std::string, std::string> model_;
  std::unique_ptr<MvccStore> store_;
};

TEST_F(TableReads, ResultsDoNotDependOnThePageCache) {
  Fill(3);
  disk_.cached = [this] { return static_cast<Cached>(rng_.Below(4)); };
  for (int round = 0; round < 200 && !HasFailure(); ++round) {
    // The batches range from duplicate keys in shared blocks to widely scattered keys. Some keys
    // were never written.
    const uint64_t spread = uint64_t{1} << (2 + rng_.Below(11));
    const uint64_t first = rng_.Below(kKeys);
    std::vector<std::string> keys(1 + rng_.Below(300));
    for (std::string& key : keys) key = Key((first + rng_.Below(spread)) % (kKeys + 100));
    ExpectEachKeyVisitedOnce(keys);
  }
  EXPECT_THAT(disk_.calls, ::testing::HasSubstr("aw"));
}

TEST_F(TableReads, AllBlocksAreRequestedBeforeTheFirstWait) {
  Fill(1);
  disk_.cached = [] { return Cached::kNothing; };
  const std::vector<std::string> keys = FarApart();
  store_->NewWriter()->Prefetch(std::vector<std::string_view>(keys.begin(), keys.end()));
  EXPECT_EQ(disk_.calls, std::string(keys.size(), 'a') + std::string(keys.size(), 'w'));
}

TEST_F(TableReads, ALongScanReadsLargeChunksAndEvictsNoCachedBlock) {
  constexpr size_t kValueBytes = 4000;  // One block for each key.
  MvccStore::Options options = {.dir = dir_.store()};
  options.block_cache_bytes = kKeys * kValueBytes / 2;
  options.record_cache_bytes = 0;
  store_ = MustOpen(options);
  auto writer = store_->NewWriter();
  for (uint64_t number = 0; number < kKeys; ++number) {
    std::string& value = model_[Key(number)];
    while (value.size() < kValueBytes) base::AppendBigEndian64(value, rng_.Next());
    MustPut(*writer, Key(number), value);
  }
  MustCommit(*writer, 1);
  CHECK_OK(store_->Flush().status());
  writer.reset();
  store_.reset();
  store_ = MustOpen(options);
  ExpectEachKeyVisitedOnce({Key(1)});

  fake_disk = &disk_;
  std::map<std::string, std::string> scanned;
  CHECK_OK(store_->NewView()->ScanRecords(
      "", [&](const KeyValueView& kv) { return scanned.emplace(kv.key, kv.value).second; }));
  EXPECT_TRUE(scanned == model_);
  EXPECT_LT(disk_.reads, kKeys / 4);

  disk_.reads = 0;
  ExpectEachKeyVisitedOnce({Key(1)});
  EXPECT_EQ(disk_.reads, 0U);
}

TEST_F(TableReads, GetManyStopsWhenTheVisitorReturnsFalse) {
  Fill(1);
  bool cached = true;
  disk_.cached = [&cached] { return (cached = !cached) ? Cached::kAll : Cached::kNothing; };
  const std::vector<std::string> keys = FarApart();
  for (size_t enough = 1; enough <= keys.size(); ++enough) {
    size_t visits = 0;
    ASSERT_TRUE(GetMany(keys, [&](size_t, const KeyValueView*) { return ++visits < enough; }).ok());
    EXPECT_EQ(visits, enough);
  }
}

TEST_F(TableReads, AnUnreadableBlockIsReportedAsDamageOfItsFile) {
  Fill(1);
  disk_.cached = [] { return Cached::kNothing; };
  disk_.broken = true;
  const absl::Status status = GetMany(FarApart(), [](size_t, const KeyValueView*) {
    ADD_FAILURE() << "an answer without its block";
    return true;
  });
  EXPECT_THAT(DamageOf(status).value_or(Damage()).file,
              ::testing::AllOf(::testing::StartsWith(dir_.store()), ::testing::EndsWith(".sst")));
}

}  // namespace
}  // namespace holdfast::storage
