// Tests the limits on automatic compaction (Changes H10): their arithmetic, and the estimate of the
// history's size on which it depends.
#include "server/maintenance/history_limits.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "base/rng.h"
#include "tests/seed.h"
#include "tests/storage/mvcc/mvcc_test_util.h"

namespace holdfast::server {
namespace {

constexpr uint64_t kMib = uint64_t{1} << 20;
constexpr uint64_t kGib = uint64_t{1} << 30;

TEST(SpaceForHistory, IsATwentiethOfAMostlyEmptyDisk) {
  EXPECT_EQ(SpaceForHistory({}, DiskSpace{90 * kGib, 100 * kGib}, kGib, kMib), 5 * kGib);
  EXPECT_EQ(SpaceForHistory({}, std::nullopt, kGib, kMib), UINT64_MAX);
}

TEST(SpaceForHistory, IsAQuarterOfWhatTheDataLeavesOfTheQuota) {
  const SpaceLimits limits = {.quota_bytes = 500 * kMib};
  const DiskSpace disk = {90 * kGib, 100 * kGib};
  for (const uint64_t history : {uint64_t{0}, 50 * kMib, 450 * kMib}) {
    EXPECT_EQ(SpaceForHistory(limits, disk, 100 * kMib + history, history), 100 * kMib) << history;
    EXPECT_EQ(SpaceForHistory(limits, std::nullopt, 100 * kMib + history, history), 100 * kMib);
  }
  EXPECT_EQ(SpaceForHistory(limits, disk, 600 * kMib, 50 * kMib), 0u);
}

TEST(SpaceForHistory, DoesNotDependOnTheFreeSpace) {
  EXPECT_EQ(SpaceForHistory({}, DiskSpace{0, 100 * kGib}, kGib, kMib), 5 * kGib);
}

TEST(SmallestCompaction, GoesAsFarAsNeededAndNoFurtherThanAllowed) {
  const auto bytes_from = [](int64_t from) { return static_cast<uint64_t>(1000 - from) * 10; };
  EXPECT_EQ(SmallestCompaction(100, 900, 9000, bytes_from), 100) << "it just fits";
  EXPECT_EQ(SmallestCompaction(100, 900, 8999, bytes_from), 101);
  EXPECT_EQ(SmallestCompaction(100, 900, 5005, bytes_from), 500);
  EXPECT_EQ(SmallestCompaction(100, 900, 1000, bytes_from), 900);
  EXPECT_EQ(SmallestCompaction(100, 900, 0, bytes_from), 900);
  EXPECT_EQ(SmallestCompaction(100, 40, 0, bytes_from), 40);
}

TEST(LimitCompactionForRollbacks, StopsAtTheOldestResumableRollback) {
  const absl::Time now = absl::FromUnixSeconds(1'800'000'000);
  const auto rollback = [now](int64_t to, absl::Duration ago, bool lost = false) {
    RollbackMarker marker;
    marker.rollback.set_to_revision(to);
    marker.rollback.set_at_ms(absl::ToUnixMillis(now - ago));
    marker.rollback.set_lost(lost);
    return marker;
  };
  EXPECT_EQ(LimitCompactionForRollbacks(500, {}, now), 500);
  EXPECT_EQ(LimitCompactionForRollbacks(500, {rollback(700, absl::Hours(1))}, now), 500);
  EXPECT_EQ(
      LimitCompactionForRollbacks(500, {rollback(300, absl::Hours(24)), rollback(400, {})}, now),
      300);
  EXPECT_EQ(
      LimitCompactionForRollbacks(500, {rollback(300, absl::Hours(25)), rollback(400, {})}, now),
      400);
  EXPECT_EQ(LimitCompactionForRollbacks(500, {rollback(300, {}, /*lost=*/true)}, now), 500);
  EXPECT_EQ(LimitCompactionForRollbacks(500, {rollback(300, -absl::Hours(1))}, now), 300)
      << "a clock is ahead";
  EXPECT_EQ(LimitCompactionForRollbacks(500, {rollback(300, -absl::Hours(25))}, now), 500)
      << "or is wrong";
}

TEST(HistoryBytes, OfFilesIsCloseToWhatWasWritten) {
  constexpr int64_t kRevisions = 20'000;
  constexpr size_t kValueBytes = 500;
  base::Rng rng(TestSeed());
  const storage::StoreDir dir;
  storage::MvccStore::Options options = storage::StoreOptions(dir.store(), 64 * kMib);
  // No fold runs before the flush. While one runs in the background, its bytes count twice.
  options.layer_bytes = 128 * kMib;
  const std::unique_ptr<storage::MvccStore> store = storage::MustOpen(options);
  const auto writer = store->NewWriter();
  std::string value(kValueBytes, '\0');
  for (int64_t i = 1; i <= kRevisions; ++i) {
    for (char& c : value) c = static_cast<char>(rng.Next());
    storage::MustPut(*writer, "k" + std::to_string(i % 10), value);
    if (i % 100 == 0) storage::MustCommit(*writer, static_cast<uint64_t>(i));
  }
  // Each event holds its new value, and points to the previous one.
  const auto share = [&](int64_t from) {
    return static_cast<double>(store->history_bytes(from)) /
           static_cast<double>(kValueBytes * (kRevisions - from));
  };
  EXPECT_NEAR(share(0), 1.0, 0.2);
  ASSERT_TRUE(store->Flush().ok());
  for (int64_t from = 0; from < kRevisions; from += kRevisions / 10) {
    EXPECT_NEAR(share(from), 1.0, 0.1) << from;
  }
}

}  // namespace
}  // namespace holdfast::server
