// Tests how store ids are ordered, which decides whether one store has replaced another
// (docs/internals/decisions/029-order-of-stores.md).
#include "protocol/store_id.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <vector>

#include "base/rng.h"

namespace holdfast::protocol {
namespace {

constexpr StoreId kFirstStore = {7, 0x1234'5678'9abc'def0};

StoreId WithoutTime(const StoreId& store) { return {store.cluster_id, store.incarnation}; }

// Each step does a forced recovery or a restore from any earlier store, as can happen after the
// disks were reverted to a snapshot.
TEST(StoreOrder, TheLatestDecisionWins) {
  for (uint64_t seed = 1; seed <= 200; ++seed) {
    base::Rng rng(seed);
    std::vector<StoreId> stores = {SuccessorOf({}, 7, 0, rng.Next())};
    for (uint64_t now_ms = 1; now_ms <= 40; ++now_ms) {
      const StoreId from = stores[rng.Below(stores.size())];
      const StoreId next =
          SuccessorOf(from, rng.Below(3) == 0 ? rng.Next() : from.cluster_id, now_ms, rng.Next());
      for (const StoreId& earlier : stores) {
        ASSERT_EQ(Compare(next, earlier), Lineage::kNewer) << "seed " << seed;
        ASSERT_EQ(Compare(earlier, next), Lineage::kOlder) << "seed " << seed;
      }
      ASSERT_EQ(Compare(next, WithoutTime(next)), Lineage::kSame);
      stores.push_back(next);
    }
  }
}

TEST(StoreOrder, ASuccessorIsNewerWhateverTheClockSays) {
  const StoreId forced = SuccessorOf(kFirstStore, 7, 5000, 1);
  EXPECT_EQ(Compare(SuccessorOf(forced, 7, 0, 2), forced), Lineage::kNewer);
  EXPECT_EQ(Compare(SuccessorOf(kFirstStore, 7, 0, 2), kFirstStore), Lineage::kNewer);
}

TEST(StoreOrder, StoresOfEarlierReleasesAreOrderedByGeneration) {
  for (const uint64_t incarnation : {uint64_t{1}, kFirstStore.incarnation, UINT64_MAX}) {
    const StoreId first = {7, incarnation};
    const StoreId child = WithoutTime(SuccessorOf(first, 7, 1, 7));
    const StoreId grandchild = WithoutTime(SuccessorOf(child, 7, 1, 0));
    EXPECT_EQ(Compare(child, first), Lineage::kNewer);
    EXPECT_EQ(Compare(first, grandchild), Lineage::kOlder);
    EXPECT_EQ(Compare(child, WithoutTime(SuccessorOf(first, 7, 1, 8))), Lineage::kUnrelated);
    EXPECT_EQ(Compare(grandchild, SuccessorOf(first, 7, 1, 8)), Lineage::kNewer);
    EXPECT_EQ(Compare({8, child.incarnation}, first), Lineage::kUnrelated);
  }
}

TEST(StoreOrder, ACopyAndAnUnknownStoreAreUnrelated) {
  const StoreId forced = SuccessorOf(kFirstStore, 7, 1000, 1);
  EXPECT_EQ(Compare(SuccessorOf({}, 8, 2000, 99), forced), Lineage::kUnrelated);
  EXPECT_EQ(Compare(forced, {7, 0}), Lineage::kUnrelated);
  EXPECT_TRUE(SuccessorOf({}, 7, 0, 0).known());
}

TEST(StoreText, RoundTripsAndRejectsMalformedText) {
  const StoreId forced = SuccessorOf(kFirstStore, 7, 1000, 1);
  const StoreId read = StoreId::Parse(forced.ToText()).value_or(StoreId());
  EXPECT_EQ(read, forced);
  EXPECT_EQ(read.since_ms, 1000U);
  for (const char* text : {"", "1", "1.2", "1.2.", "1.2.3.4", "1.2.3 ", "-1.2.3", "1..3", "1.2.x",
                           "1.2.ffffffffffffffff", "10000000000000000.2.3"}) {
    EXPECT_FALSE(StoreId::Parse(text).has_value()) << text;
  }
  EXPECT_EQ(FindNewer(",nonsense,1.2.3," + forced.ToText(), kFirstStore), forced);
  EXPECT_FALSE(FindNewer(kFirstStore.ToText() + ",", forced).has_value());
}

}  // namespace
}  // namespace holdfast::protocol
