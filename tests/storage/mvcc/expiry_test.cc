// Tests the store's index of expiring keys (Expiry E1 to E3).
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <set>
#include <string>
#include <utility>

#include "base/check.h"
#include "base/rng.h"
#include "tests/storage/mvcc/mvcc_test_util.h"

namespace holdfast::storage {
namespace {

class StoreExpiry : public testing::Test {
 protected:
  StoreExpiry() {
    Reopen();
    writer_->UseAttributes();
  }

  void Reopen() {
    writer_.reset();
    if (store_ != nullptr) MustFlushAndFree(*store_);
    store_.reset();
    store_ = MustOpen(dir_.store(), kTinyWriteBuffer);
    writer_ = store_->NewWriter();
  }
  void Put(const std::string& key, int64_t expires, const std::string& metadata = "") {
    writer_->BeginRevision();
    CHECK_OK(writer_->Put(key, "value", 0, Attributes{expires, metadata}, nullptr));
    CHECK(writer_->EndRevision());
  }
  int64_t Expire(int64_t until, size_t max_keys = 1000, size_t max_bytes = SIZE_MAX) {
    writer_->BeginRevision();
    const absl::StatusOr<int64_t> deleted = writer_->Expire(until, max_keys, max_bytes);
    CHECK(deleted.ok());
    EXPECT_EQ(writer_->EndRevision(), *deleted > 0);
    return *deleted;
  }
  void Commit() { MustCommit(*writer_, ++index_); }
  std::map<std::string, int64_t> Expiries() {
    std::map<std::string, int64_t> found;
    for (const KeyValue& kv : MustRange(*writer_, Everything()).kvs) found[kv.key] = kv.expires;
    return found;
  }

  StoreDir dir_;
  std::unique_ptr<MvccStore> store_;
  std::unique_ptr<MvccStore::Writer> writer_;
  uint64_t index_ = 0;
};

TEST_F(StoreExpiry, AKeyExpiresAtItsTimeAndNotBefore) {
  Put("a", 100);
  Put("b", 101);
  Put("never", 0, "metadata");
  EXPECT_EQ(Expire(99), 0);
  EXPECT_EQ(Expire(100), 1);
  EXPECT_THAT(Expiries(), testing::ElementsAre(testing::Pair("b", 101), testing::Pair("never", 0)));
}

TEST_F(StoreExpiry, APutWithoutAttributesClearsThemButHistoryKeepsThem) {
  Put("a", 100, "metadata");
  const int64_t revision = MustRange(*writer_, Everything()).kvs.at(0).mod_revision;
  MustPut(*writer_, "a", "plain");
  Commit();
  Reopen();
  EXPECT_EQ(Expire(1000), 0);
  RangeOptions past = Everything();
  past.revision = revision;
  const KeyValue old = MustRange(*writer_, past).kvs.at(0);
  EXPECT_EQ(std::pair(old.expires, old.metadata), std::pair(int64_t{100}, std::string("metadata")));
  EXPECT_EQ(MustRange(*writer_, Everything()).kvs.at(0).metadata, "");
}

TEST_F(StoreExpiry, AStepStopsAtItsLimitsButAlwaysMakesProgress) {
  for (const char* key : {"a", "b", "c", "d"}) Put(key, 100);
  EXPECT_EQ(Expire(100, 2), 2);
  EXPECT_EQ(Expire(100, 1000, 1), 1);
  EXPECT_EQ(Expire(100), 1);
  EXPECT_FALSE(writer_->expiry().MayBeDue(1000));
}

TEST_F(StoreExpiry, RandomWritesAndRestartsAgreeWithAModel) {
  base::Rng rng(TestSeed());
  std::map<std::string, int64_t> model;
  int64_t now = 1000;
  for (int step = 0; step < 4000; ++step) {
    const std::string key = "key" + std::to_string(rng.Below(200));
    const uint64_t action = rng.Below(100);
    if (action < 65) {
      // Some keys expire in the past, and some later than an expiry step looks ahead.
      model[key] = rng.Below(4) == 0 ? 0 : now - 20 + static_cast<int64_t>(rng.Below(200));
      Put(key, model[key], std::string(rng.Below(3) * 100, 'm'));
    } else if (action < 75) {
      EXPECT_EQ(MustDelete(*writer_, key), static_cast<int64_t>(model.erase(key)));
    } else if (action < 90) {
      now += static_cast<int64_t>(rng.Below(10));
      std::set<std::pair<int64_t, std::string>> due;
      for (const auto& [name, expires] : model) {
        if (expires != 0 && expires <= now) due.emplace(expires, name);
      }
      const size_t limit = 1 + rng.Below(5);
      while (due.size() > limit) due.erase(std::prev(due.end()));
      ASSERT_TRUE(due.empty() || writer_->expiry().MayBeDue(now));
      ASSERT_EQ(Expire(now, limit), std::ssize(due));
      for (const auto& [expires, name] : due) model.erase(name);
      ASSERT_EQ(Expiries(), model);
    } else {
      Commit();
      if (rng.Below(20) == 0) Reopen();
    }
    const auto expiring = [](const auto& entry) { return entry.second != 0; };
    ASSERT_EQ(writer_->expiry().keys, std::ranges::count_if(model, expiring));
  }
}

}  // namespace
}  // namespace holdfast::storage
