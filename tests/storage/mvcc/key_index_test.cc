// Tests that counting keys reads no values, and that counts are correct whichever release wrote the
// store last (Store K1 to K4).
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <rocksdb/write_batch.h>

#include <atomic>
#include <functional>
#include <iterator>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>

#include "base/rng.h"
#include "storage/mvcc/count_blocks.h"
#include "storage/mvcc/mvcc_codec.h"
#include "storage/mvcc/mvcc_database.h"
#include "storage/mvcc/mvcc_folds.h"
#include "storage/mvcc/mvcc_writer.h"
#include "tests/storage/mvcc/mvcc_test_util.h"

namespace holdfast::storage {
namespace {

class KeyIndexTest : public testing::Test {
 protected:
  static constexpr size_t kValueBytes = 10'000;

  static std::string Key(uint64_t number) { return fmt::format("k{:05}", number); }
  void Fill(int keys, size_t value_bytes) {
    const auto writer = store_->NewWriter();
    for (int i = 0; i < keys; ++i) MustPut(*writer, Key(i), std::string(value_bytes, 'v'));
    MustCommit(*writer, ++index_);
    Reopen();
  }
  void Reopen() {
    store_.reset();
    store_ = MustOpen(options_);
  }
  // Reads a range, and adds the work that this takes to `work_`.
  RangeResult Read(const RangeOptions& options) {
    const auto view = store_->NewView();
    view->SetWorkMeter([this](size_t work) { return (work_ += work) > 0; });
    RangeResult result;
    CHECK_OK(view->Range(options, &result));
    return result;
  }
  int64_t Count(int64_t revision = 0) {
    return Read({.key = "k", .range_end = "l", .revision = revision, .count_only = true}).count;
  }
  // Applies `change` as a release without the key index would.
  void WithoutIndex(const std::function<void(MvccStore::Writer&)>& change) {
    store_.reset();
    AppliedState applied;
    const auto database = mvcc::Database::Open(options_, &applied).value();
    mvcc::FoldPipeline folds(*database, applied, options_.layer_bytes);
    mvcc::RocksWriter writer(*database, folds);
    change(writer);
    MustCommit(writer, ++index_);
  }
  int IndexEntries() {
    store_.reset();
    AppliedState applied;
    const auto database = mvcc::Database::Open(options_, &applied).value();
    const auto entry = database->NewIterator(mvcc::ColumnFamily::kMeta);
    int entries = 0;
    for (entry->Seek({&mvcc::kKeyIndexPrefix, 1}); entry->Valid(); entry->Next()) ++entries;
    return entries;
  }

  const StoreDir dir_;
  const MvccStore::Options options_ = StoreOptions(dir_.store());
  std::unique_ptr<MvccStore> store_ = MustOpen(options_);
  uint64_t index_ = 0;
  size_t work_ = 0;
};

TEST_F(KeyIndexTest, CountingReadsNoValuesAndAPageReadsOnlyItsOwn) {
  Fill(200, kValueBytes);
  EXPECT_EQ(Count(), 200);
  EXPECT_LT(work_, 10 * kValueBytes);
  work_ = 0;
  const RangeResult page = Read({.key = "k", .range_end = "l", .limit = 3});
  EXPECT_EQ(page.count, 200);
  EXPECT_TRUE(page.more);
  EXPECT_LT(work_, 15 * kValueBytes);
}

TEST_F(KeyIndexTest, AListInPagesCostsInProportionToItsLength) {
  constexpr int kKeys = 5000;
  Fill(kKeys, 1);
  RangeOptions options = {.key = "k", .range_end = "l", .revision = store_->applied().revision};
  Read(options);
  const size_t at_once = std::exchange(work_, 0);
  options.limit = 100;
  for (int left = kKeys; left > 0; left -= 100) {
    const RangeResult page = Read(options);
    ASSERT_EQ(page.count, left);
    ASSERT_EQ(page.more, left > 100);
    options.key = page.kvs.back().key + '\0';
  }
  EXPECT_LT(work_, 3 * at_once);
}

TEST_F(KeyIndexTest, ACachedCountIsNotUsedForAnotherRevisionOrRange) {
  Fill(10, 1);
  const auto rest = [this](const std::string& key, const std::string& end) {
    Read({.key = "k", .range_end = "l", .limit = 2, .revision = 11});
    return Read({.key = key, .range_end = end, .limit = 2}).count;
  };
  EXPECT_EQ(rest(Key(2), "l"), 8);
  EXPECT_EQ(rest(Key(1), "l"), 9);
  EXPECT_EQ(rest(Key(3), "l"), 7);
  EXPECT_EQ(rest(Key(2), Key(9)), 7);
  const auto writer = store_->NewWriter();
  MustDelete(*writer, Key(9));
  MustCommit(*writer, ++index_);
  EXPECT_EQ(rest(Key(2), "l"), 7);
}

TEST_F(KeyIndexTest, CountingALargeRangeAddsUpBlocks) {
  constexpr int kKeys = 20'000;
  Fill(kKeys, 1);
  EXPECT_EQ(Count(), kKeys);
  EXPECT_LT(work_, 20U * kKeys);
}

TEST_F(KeyIndexTest, CountsAreRightAtEveryRevisionWhicheverReleaseWroteThem) {
  constexpr uint64_t kKeys = 4 * mvcc::CountBlock::kEntriesMax;
  base::Rng rng(TestSeed());
  std::map<int64_t, std::set<std::string>> states = {{1, {}}};
  const auto check = [&](const auto& reader) {
    for (const auto& [revision, live] : states) {
      const std::string begin = Key(rng.Below(kKeys / 2));
      const std::string end = Key(kKeys / 2 + rng.Below(kKeys));
      RangeOptions options = {.key = begin, .range_end = end, .revision = revision};
      options.count_only = rng.Below(2) == 0;
      options.limit = 1;
      ASSERT_EQ(MustRange(reader, options).count,
                std::distance(live.lower_bound(begin), live.lower_bound(end)))
          << begin << " to " << end << " at " << revision;
    }
  };
  const auto change = [&](MvccStore::Writer& writer) {
    for (int step = 0; step < 4; ++step) {
      std::set<std::string> live = states.rbegin()->second;
      const uint64_t first = rng.Below(kKeys);
      const uint64_t end = first + rng.Below(kKeys / 2) + 1;
      if (rng.Below(3) > 0) {
        for (uint64_t key = first; key < end; key += 1 + rng.Below(2)) {
          MustPut(writer, Key(key), "v");
          live.insert(Key(key));
        }
      } else {
        MustDelete(writer, Key(first), Key(end));
        live.erase(live.lower_bound(Key(first)), live.lower_bound(Key(end)));
      }
      states[writer.revision()] = std::move(live);
    }
    check(writer);
    const int64_t compact = std::prev(states.end(), states.size() > 3 ? 3 : 1)->first;
    if (rng.Below(3) > 0 || !writer.Compact(compact).ok()) return;
    states.erase(states.begin(), states.find(compact));
  };
  for (int round = 0; round < 25; ++round) {
    if (rng.Below(5) == 0) {
      WithoutIndex(change);
      Reopen();
    } else {
      const auto writer = store_->NewWriter();
      change(*writer);
      MustCommit(*writer, ++index_);
    }
    std::atomic<bool> stop = false;
    if (rng.Below(2) == 0) {
      ASSERT_TRUE(store_->Defragment(&stop).ok());
    }
    check(*store_->NewView());
  }
}

TEST_F(KeyIndexTest, AStoreOfAnEarlierReleaseGetsItsIndexWhenItOpens) {
  WithoutIndex([](MvccStore::Writer& writer) {
    for (int i = 0; i < 200; ++i) MustPut(writer, Key(i), std::string(kValueBytes, 'v'));
  });
  ASSERT_EQ(IndexEntries(), 0);
  Reopen();
  EXPECT_EQ(Count(), 200);
  EXPECT_LT(work_, 10 * kValueBytes);
}

TEST_F(KeyIndexTest, DeletedKeysLeaveTheIndexOnceTheyAreCompacted) {
  Fill(2000, 1);
  {
    const auto writer = store_->NewWriter();
    MustDelete(*writer, Key(1), "l");
    ASSERT_TRUE(writer->Compact(writer->revision()).ok());
    MustCommit(*writer, ++index_);
  }
  std::atomic<bool> stop = false;
  ASSERT_TRUE(store_->Defragment(&stop).ok());
  EXPECT_EQ(IndexEntries(), 2) << "one key, and its block";
}

TEST_F(KeyIndexTest, TheLiveCountIsExactWhicheverReleaseWroteTheStore) {
  base::Rng rng(TestSeed());
  const auto change = [&rng](MvccStore::Writer& writer) {
    writer.UseAttributes();
    for (int i = 0; i < 50; ++i) {
      const std::string text(rng.Below(100), 'v');
      const Attributes attributes = {static_cast<int64_t>(rng.Below(3)), text};
      writer.BeginRevision();
      ASSERT_TRUE(writer.Put(Key(rng.Below(60)), text, 0, attributes, nullptr).ok());
      writer.EndRevision();
    }
    MustDelete(writer, Key(rng.Below(60)));
    MustDelete(writer, Key(rng.Below(60)), Key(rng.Below(60)));
    writer.BeginRevision();
    ASSERT_TRUE(writer.Expire(1, SIZE_MAX, SIZE_MAX).ok());
    writer.EndRevision();
  };
  for (int round = 0; round < 8; ++round) {
    if (round % 3 == 1) WithoutIndex(change);
    Reopen();
    change(*store_->NewWriter());  // This is never committed.
    {
      const auto writer = store_->NewWriter();
      change(*writer);
      MustCommit(*writer, ++index_);
    }
    const RangeResult all = Read({.key = "k", .range_end = "l", .sum_bytes = true});
    store_.reset();
    AppliedState applied;
    const auto database = mvcc::Database::Open(options_, &applied).value();
    std::string stored;
    ASSERT_TRUE(database->db()->Get({}, database->meta(), mvcc::kLiveCountKey, &stored).ok());
    const mvcc::LiveCount expected = {all.kvs.size(), static_cast<uint64_t>(all.bytes)};
    EXPECT_EQ(stored, expected.Encode(applied.revision));
  }
}

TEST_F(KeyIndexTest, TheMeterStopsAWalkThroughOldVersions) {
  {
    const auto writer = store_->NewWriter();
    for (int i = 0; i < 1000; ++i) MustPut(*writer, "k", "v");
    MustCommit(*writer, ++index_);
  }
  for (const bool on_disk : {false, true}) {
    if (on_disk) Reopen();
    int steps = 0;
    const auto view = store_->NewView();
    view->SetWorkMeter([&steps](size_t) { return ++steps < 10; });
    RangeResult result;
    EXPECT_TRUE(
        absl::IsAborted(view->Range({.key = "k", .range_end = "", .revision = 2}, &result)));
    EXPECT_EQ(steps, 10);
  }
}

}  // namespace
}  // namespace holdfast::storage
