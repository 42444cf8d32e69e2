// Tests that deleted keys do not slow scans down, and that skipping them hides no key (Store K5).
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <deque>
#include <map>
#include <set>

#include "base/rng.h"
#include "storage/mvcc/empty_spans.h"
#include "tests/storage/mvcc/mvcc_test_util.h"

namespace holdfast::storage {
namespace {

class DeletedKeysTest : public testing::Test {
 protected:
  static std::string Key(uint64_t number) { return fmt::format("k{:06}", number); }
  static RangeOptions AllKeys() { return {.key = "k", .range_end = "l"}; }
  void Commit() { MustCommit(*writer_, ++index_); }
  void Fill(uint64_t first, uint64_t end) {
    for (uint64_t i = first; i < end; ++i) MustPut(*writer_, Key(i), "v");
  }
  size_t WorkOfScan(size_t keys) {
    size_t work = 0;
    const auto view = store_->NewView();
    view->SetWorkMeter([&work](size_t step) { return (work += step) > 0; });
    EXPECT_EQ(MustRange(*view, AllKeys()).kvs.size(), keys);
    return work;
  }

  const StoreDir dir_;
  std::unique_ptr<MvccStore> store_ = MustOpen(dir_.store());
  std::unique_ptr<MvccStore::Writer> writer_ = store_->NewWriter();
  uint64_t index_ = 0;
  base::Rng rng_{TestSeed()};
};

TEST_F(DeletedKeysTest, ALockCostsTheSameAfterManyUses) {
  std::vector<size_t> work(20);
  for (size_t& sum : work) {
    for (int use = 0; use < 300; ++use) {
      const std::string key = Key(rng_.Below(1'000'000));
      MustPut(*writer_, key, "");
      Commit();
      sum += WorkOfScan(1);
      MustDelete(*writer_, key);
    }
  }
  EXPECT_LT(work.back(), 2 * work.front());
}

TEST_F(DeletedKeysTest, AnOldViewDoesNotHideKeysThatWereCreatedSince) {
  for (const size_t others : {size_t{0}, mvcc::EmptySpans::kRecentCreations}) {
    Fill(0, 200);
    MustDelete(*writer_, "k", "z");
    Commit();
    const auto old = store_->NewView();
    MustPut(*writer_, Key(100), "v");
    for (size_t i = 0; i < others; ++i) MustPut(*writer_, "x" + Key(i), "v");
    EXPECT_EQ(MustRange(*old, AllKeys()).count, 0);
    EXPECT_EQ(MustRange(*writer_, AllKeys()).count, 1);
  }
}

TEST_F(DeletedKeysTest, AnAbandonedDeletionHidesNothing) {
  Fill(0, 200);
  Commit();
  MustDelete(*writer_, "k", "l");
  EXPECT_EQ(MustRange(*writer_, AllKeys()).count, 0);
  writer_.reset();
  writer_ = store_->NewWriter();
  EXPECT_EQ(MustRange(*writer_, AllKeys()).count, 200);
}

TEST_F(DeletedKeysTest, ALargeDeletionIsAtomicAlthoughItsHistoryIsWrittenInPieces) {
  const auto reopen = [this] {
    writer_.reset();
    store_.reset();
    store_ = MustOpen(dir_.store());
    writer_ = store_->NewWriter();
  };
  std::string value(100'000, '\0');
  for (char& c : value) c = static_cast<char>(rng_.Next());
  for (int i = 0; i < 70; ++i) MustPut(*writer_, Key(i), value);
  Commit();
  RangeOptions before = AllKeys();
  before.revision = writer_->revision();
  for (int attempt = 0; attempt < 2; ++attempt) {
    reopen();
    const uint64_t bytes = store_->disk_bytes();
    ASSERT_EQ(MustDelete(*writer_, "k", "l"), 70);
    EXPECT_GT(store_->disk_bytes(), bytes + 40 * value.size());
    EXPECT_EQ(MustRange(*store_->NewView(), AllKeys()).count, 70);
  }
  Commit();
  reopen();
  EXPECT_EQ(MustRange(*writer_, AllKeys()).count, 0);
  EXPECT_EQ(std::ranges::count(MustRange(*writer_, before).kvs, value, &KeyValue::value), 70);
}

TEST_F(DeletedKeysTest, ScansAreRightAtEveryRevisionAndInEveryView) {
  constexpr uint64_t kKeys = 600;
  std::map<int64_t, std::set<std::string>> states = {{1, {}}};
  const auto check = [&](const auto& reader, int64_t newest, int64_t oldest) {
    const auto past =
        states.lower_bound(std::max(oldest, newest - static_cast<int64_t>(rng_.Below(300))));
    for (const int64_t revision : {newest, past->first}) {
      const RangeOptions range = {.key = Key(rng_.Below(kKeys / 3)),
                                  .range_end = Key(kKeys - rng_.Below(kKeys / 3)),
                                  .revision = revision};
      std::set<std::string> found;
      for (const KeyValue& kv : MustRange(reader, range).kvs) found.insert(kv.key);
      const std::set<std::string>& live = states.at(revision);
      ASSERT_EQ(found, std::set<std::string>(live.lower_bound(range.key),
                                             live.lower_bound(range.range_end)));
    }
  };
  std::deque<std::unique_ptr<MvccStore::View>> views;
  for (int step = 0; step < 500 && !HasFailure(); ++step) {
    std::set<std::string> live = states.rbegin()->second;
    const uint64_t first = rng_.Below(kKeys);
    const uint64_t end = first + 1 + (rng_.Below(4) == 0 ? rng_.Below(kKeys / 2) : 0);
    if (rng_.Below(3) > 0) {
      Fill(first, end);
      for (uint64_t i = first; i < end; ++i) live.insert(Key(i));
    } else {
      MustDelete(*writer_, Key(first / 2), Key(first + kKeys / 2));
      live.erase(live.lower_bound(Key(first / 2)), live.lower_bound(Key(first + kKeys / 2)));
    }
    states[writer_->revision()] = std::move(live);
    check(*writer_, writer_->revision(), writer_->compact_revision());
    for (const auto& view : views)
      check(*view, view->applied().revision, view->applied().compact_revision);
    if (rng_.Below(60) == 0) writer_->Compact(writer_->revision()).IgnoreError();
    Commit();
    views.push_back(store_->NewView());
    if (views.size() > 3) views.pop_front();
    if (std::atomic<bool> stop = false; rng_.Below(40) == 0) {
      ASSERT_TRUE(store_->Defragment(&stop).ok());
    }
  }
}

}  // namespace
}  // namespace holdfast::storage
