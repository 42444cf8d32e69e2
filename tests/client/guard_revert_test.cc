// Tests how a mirror's guards treat reverts (docs/internals/mirror.md). An update that leads back
// to recently served data passes without an approval, even after a restart. An update that only
// looks like a revert is rejected.
#include <gtest/gtest.h>

#include <atomic>
#include <cstdlib>
#include <map>
#include <memory>

#include "base/rng.h"
#include "client/core/snapshot_history.h"
#include "client/versions/version_store.h"
#include "tests/client/guarded_fixture.h"
#include "tests/seed.h"

namespace holdfast::test {
namespace {

class GuardRevertTest : public GuardedTest {
 protected:
  GuardRevertTest() {
    // These tests simulate days, so the timers run less often.
    timing_.tick = timing_.mark_every = absl::Seconds(5);
    timing_.jeopardy_after = absl::Seconds(20);
    timing_.lost_after = absl::Minutes(1);
  }
};

TEST_F(GuardRevertTest, ATruncatedFileMayBeRestored) {
  for (const absl::Duration lasted : {absl::Seconds(1), kPastProbation, absl::Hours(60)}) {
    store_ = {{"/a/file", ValueOfSize(20'000)}};
    Begin();
    Commit({{"/a/file", "short"}}, lasted);
    ASSERT_TRUE(ServesNewest());
    Commit({{"/a/file", ValueOfSize(20'016)}});
    EXPECT_TRUE(ServesNewest()) << lasted << "\n" << mirror().Dump();
    Close();
  }
}

TEST_F(GuardRevertTest, ATruncatedFileMayBeRestoredAfterARestart) {
  EnableDiskCache();
  store_ = {{"/a/file", ValueOfSize(20'000)}};
  Begin();
  Commit({{"/a/file", "short"}}, absl::Hours(2));
  Restart();
  ASSERT_TRUE(ServesNewest());
  Commit({{"/a/other", "1"}}, kPastProbation);
  Restart();
  Commit({{"/a/file", ValueOfSize(20'016)}});
  EXPECT_TRUE(ServesNewest()) << mirror().Dump();
}

TEST_F(GuardRevertTest, KeysThatABadChangeAddedMayBeDeleted) {
  for (const absl::Duration lasted : {absl::Seconds(1), kPastProbation, absl::Hours(60)}) {
    const Records good = Keys(0, 12, "v");
    store_ = {good.begin(), good.end()};
    Begin();
    Commit(Keys(12, 24, "v"), lasted);
    ASSERT_TRUE(ServesNewest());
    Commit(Keys(12, 24, ""));
    EXPECT_TRUE(ServesNewest()) << lasted << "\n" << mirror().Dump();
    Close();
  }
}

// The keys are added as by a job that runs every five minutes. Then one revision reverts it all.
TEST_F(GuardRevertTest, KeysAddedInManyStepsMayBeDeletedAtOnceAfterARestart) {
  EnableDiskCache();
  const Records good = Keys(0, 12, "v");
  store_ = {good.begin(), good.end()};
  Begin();
  for (int i = 12; i < 60; i += 3) Commit(Keys(i, i + 3, "v"), absl::Minutes(5));
  Restart();
  ASSERT_TRUE(ServesNewest());
  Commit(Keys(12, 60, ""));
  EXPECT_TRUE(ServesNewest()) << mirror().Dump();
}

// The store is restored from a backup from before the bad change. It has other revisions but the
// same keys.
TEST_F(GuardRevertTest, ARestoredStoreCountsAsARevert) {
  const Records good = Keys(0, 12, "v");
  store_ = {good.begin(), good.end()};
  Begin();
  Commit(Keys(12, 24, "v"), kPastProbation);
  store_ = {good.begin(), good.end()};
  ++incarnation_;
  revision_ = 3;
  FailWatch(line(), absl::UnavailableError("restored"));
  scheduler_->Advance(absl::Seconds(3));
  EXPECT_TRUE(ServesNewest()) << mirror().Dump();
}

// In the outage of 18 November 2025, a file doubled in size. No earlier sequence of updates may
// make the guard allow that.
TEST_F(GuardRevertTest, DoublingIsRejectedWhateverPrecedesIt) {
  const std::vector<std::vector<size_t>> size_sequences = {
      {41'000},                        // It doubles at once.
      {5, 41'000},                     // It is truncated first.
      {39'000, 20'000, 78'500},        // It grows and shrinks back first.
      {39'000, 9'000, 78'500},         // It shrinks even further first.
      {5, 20'000, 5, 20'000, 41'000},  // The writer flaps.
  };
  for (const std::vector<size_t>& sizes : size_sequences) {
    store_ = {{"/a/file", ValueOfSize(20'000)}};
    Begin();
    for (const size_t bytes : sizes) {
      ASSERT_TRUE(ServesNewest());
      Commit({{"/a/file", ValueOfSize(bytes)}});
    }
    EXPECT_FALSE(ServesNewest()) << sizes.back();
    EXPECT_NE(mirror().status().refused_revision, 0u);
    Close();
  }
}

TEST_F(GuardRevertTest, DeletionsThatMatchNoEarlierDataAreRejected) {
  const Records good = Keys(0, 12, "v");
  store_ = {good.begin(), good.end()};
  Begin();
  Commit(Keys(12, 24, "v"), kPastProbation);
  Commit(Keys(0, 12, ""));  // Leaves as many keys as before, but different ones.
  EXPECT_FALSE(ServesNewest());
  Commit(Keys(0, 12, "v"));
  ASSERT_TRUE(ServesNewest());
  Commit(Keys(0, 24, ""));
  EXPECT_FALSE(ServesNewest()) << "emptied";
}

TEST_F(GuardRevertTest, DataFromThreeDaysAgoIsNoBaseline) {
  const Records good = Keys(0, 12, "v");
  store_ = {good.begin(), good.end()};
  Begin();
  Commit(Keys(12, 24, "v"), internal::kSummaryRetention + absl::Seconds(1));
  Commit(Keys(12, 24, ""));
  EXPECT_FALSE(ServesNewest());
  // Data that was served until just now counts as recent, however long it had been there.
  Commit(Keys(12, 24, "v"));
  ASSERT_TRUE(ServesNewest());
  Commit(Keys(24, 48, "v"), kPastProbation);
  Commit(Keys(24, 48, ""));
  EXPECT_TRUE(ServesNewest());
}

TEST_F(GuardRevertTest, AcceptedDataIsABaselineAtOnce) {
  store_ = {{"/a/file", ValueOfSize(20'000)}};
  Begin();
  Commit({{"/a/file", ValueOfSize(100'000)}});
  ASSERT_FALSE(ServesNewest());
  mirror().MarkAccepted(revision_);
  scheduler_->Advance(absl::Seconds(1));
  ASSERT_TRUE(ServesNewest());
  Commit({{"/a/file", "short"}});
  Commit({{"/a/file", ValueOfSize(150'000)}});
  EXPECT_TRUE(ServesNewest()) << mirror().Dump();
}

// The prefix has more keys than a summary can list, so it is recognized by a sample. This must work
// for any seed.
TEST(SnapshotHistoryTest, ALargeSnapshotIsRecognizedByASample) {
  for (const uint64_t seed : TestSeeds(20)) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    base::Rng rng(seed);
    internal::VersionStore store;
    std::vector<std::string> keys;
    keys.reserve(6000);
    for (int i = 0; i < 6000; ++i) keys.push_back(std::to_string(rng.Next()));
    const auto put = [&](size_t from, size_t to) {
      for (size_t i = from; i < to; ++i) store.Put({.key = keys[i], .value = "v"});
    };
    put(0, 3000);
    const MirrorSnapshot before = store.Build(1);
    put(3000, 6000);
    const MirrorSnapshot grown = store.Build(2);
    internal::SnapshotHistory history(2, 0.3);
    history.Remember(absl::ZeroDuration(), before, /*trusted=*/true);
    history.Remember(absl::Seconds(1), grown, /*trusted=*/true);
    store.Clear();
    put(300, 3100);  // Lacks 10 % of the keys, and has some new ones.
    EXPECT_TRUE(history.MatchesRecentKeys(absl::Seconds(2), store.Build(3), {}));
    store.Clear();
    put(1500, 4500);  // Has only half of the keys.
    EXPECT_FALSE(history.MatchesRecentKeys(absl::Seconds(2), store.Build(4), {}));
  }
}

TEST(SnapshotHistoryTest, ItIsBoundedAndForgetsTheOldest) {
  internal::SnapshotHistory history(2, 0.3);
  internal::VersionStore store;
  size_t bytes = 0;
  for (int i = 0; i < 30; ++i) {
    store.Clear();
    store.Put({.key = "k" + std::to_string(i), .value = std::string(10'000 + 10 * i, 'x')});
    const MirrorSnapshot set = store.Build(static_cast<uint64_t>(i) + 1);
    bytes = set.bytes();
    history.Remember(absl::Seconds(i), set, /*trusted=*/true);
  }
  const std::vector<internal::SnapshotSummary> summaries = history.Summaries(absl::Seconds(30));
  ASSERT_EQ(summaries.size(), internal::kSummariesMax);
  EXPECT_EQ(summaries.back().bytes, bytes);
  EXPECT_EQ(summaries.back().ago, absl::Seconds(1));
  internal::SnapshotHistory later(2, 0.3);
  later.Restore(absl::Hours(1), summaries);
  EXPECT_EQ(later.GrowthBaseline(absl::Hours(1)), bytes);
  EXPECT_EQ(later.GrowthBaseline(absl::Hours(1) + internal::kSummaryRetention), 0u);
}

}  // namespace
}  // namespace holdfast::test
