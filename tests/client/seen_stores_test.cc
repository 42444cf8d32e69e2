// Tests what a client remembers of the stores that it has seen, so that it never returns to one
// that was replaced.
#include "client/reach/seen_stores.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>

#include "absl/time/clock.h"
#include "protocol/store_family.h"
#include "protocol/store_order.h"
#include "protocol/store_origin.h"
#include "tests/scratch_dir.h"

namespace holdfast::internal {
namespace {

class SeenStoresTest : public testing::Test {
 protected:
  const std::string dir_ = NewScratchDir();
  const protocol::StoreId first_ = {7, 0x1234'5678'9abc'def0};
  const protocol::StoreId forced_ = protocol::SuccessorOf(first_, 7, 1000, 1);
  const protocol::StoreId forced_twice_ = protocol::SuccessorOf(forced_, 7, 2000, 2);
  const protocol::StoreId restored_ = protocol::SuccessorOf(first_, 8, 3000, 3);
  const protocol::StoreId unrelated_ = {9, 0x9999'9999'9999'9999};
};

TEST_F(SeenStoresTest, FollowsASuccessorAtOnceAndAnUnrelatedStoreOnlyWithAMajority) {
  SeenStores seen("", 4);
  seen.Adopt(first_);
  EXPECT_TRUE(seen.Admit(restored_, 0).ok());
  for (const size_t endpoint : {1, 1, 2}) EXPECT_FALSE(seen.Admit(unrelated_, endpoint).ok());
  EXPECT_EQ(seen.OwnHeader(), "123456789abcdef0");
  EXPECT_FALSE(seen.OnError(3, "etcdserver: no leader"));
  const std::string rejection(protocol::OtherStoreError(unrelated_.incarnation, 1).message());
  EXPECT_TRUE(seen.OnError(3, rejection));
  EXPECT_TRUE(seen.Check(unrelated_).ok());
  EXPECT_FALSE(seen.Admit(restored_, 0).ok());
}

TEST_F(SeenStoresTest, LearnedEndpointsAreCheckedAndMakeNoMajority) {
  SeenStores seen;
  EXPECT_TRUE(seen.Admit(first_, 0).ok());
  EXPECT_EQ(seen.OwnHeader(), "");
  for (const size_t endpoint : {1, 2}) seen.SetLearned(endpoint, /*is_present=*/true);
  EXPECT_EQ(seen.OwnHeader(), "123456789abcdef0");
  for (const size_t endpoint : {1, 2}) EXPECT_FALSE(seen.Admit(unrelated_, endpoint).ok());
  EXPECT_TRUE(seen.Admit(restored_, 1).ok());
  for (const size_t endpoint : {1, 2}) seen.SetLearned(endpoint, /*is_present=*/false);
  EXPECT_TRUE(seen.Admit(unrelated_, 0).ok()) << "a single endpoint may have any store";
}

TEST_F(SeenStoresTest, KeepsToItsStoreWhileALearnedEndpointMayHaveIt) {
  SeenStores seen;
  seen.Adopt(first_);
  seen.SetLearnedMayObject(true);
  for (const size_t endpoint : {1, 3}) seen.SetLearned(endpoint, /*is_present=*/true);
  EXPECT_FALSE(seen.Admit(unrelated_, 0).ok());
  EXPECT_FALSE(seen.Admit(unrelated_, 1).ok());
  seen.NoteReachable(3, false);
  EXPECT_TRUE(seen.Admit(unrelated_, 0).ok()) << "the cluster was rebuilt";
  seen.SetLearned(3, /*is_present=*/true);
  seen.SetLearnedMayObject(false);
  EXPECT_TRUE(seen.Admit(first_, 0).ok());
}

TEST_F(SeenStoresTest, AddressesThatAreReusedInTurnMakeNoMajority) {
  static absl::Duration now;
  SeenStores seen("", 3, [] { return now; });
  EXPECT_TRUE(seen.Admit(first_, 0).ok());
  EXPECT_FALSE(seen.Admit(unrelated_, 0).ok());
  EXPECT_TRUE(seen.Admit(first_, 0).ok());
  EXPECT_FALSE(seen.Admit(unrelated_, 1).ok());
  now += 2 * SeenStores::kVoteLifetime;
  EXPECT_FALSE(seen.Admit(unrelated_, 2).ok());
}

TEST_F(SeenStoresTest, FollowsARestoreOfItsOwnStoreOnlyWhileAllOtherEndpointsAreDown) {
  static absl::Duration now;
  const protocol::StoreId moved = {
      9, protocol::AsRestoredFrom(unrelated_.incarnation, first_.incarnation)};
  const protocol::StoreId of_other = {
      9, protocol::AsRestoredFrom(unrelated_.incarnation, ~first_.incarnation)};
  SeenStores seen(dir_, 3, [] { return now; });
  seen.Adopt(forced_);
  seen.NoteReachable(1, false);
  EXPECT_FALSE(seen.Admit(moved, 0).ok()) << "the last endpoint has not been probed";
  seen.NoteReachable(2, true);
  now += SeenStores::kDownAfter;
  EXPECT_FALSE(seen.Admit(moved, 0).ok()) << "a member of its own store may be there";
  seen.NoteReachable(2, true);
  seen.NoteReachable(2, false);
  now += SeenStores::kDownAfter - absl::Seconds(1);
  EXPECT_FALSE(seen.Admit(moved, 0).ok()) << "that member may only be restarting";
  now += absl::Seconds(1);
  EXPECT_FALSE(seen.Admit(unrelated_, 0).ok());
  EXPECT_FALSE(seen.Admit(of_other, 0).ok());
  EXPECT_TRUE(seen.Admit(moved, 0).ok());
  EXPECT_FALSE(seen.Admit(forced_, 1).ok()) << "one old member has no quorum";
  EXPECT_TRUE(seen.Admit(forced_, 2).ok()) << "the restore binds no client";
}

TEST_F(SeenStoresTest, LeavesAProvisionalStoreWhileTheOtherEndpointsAreDown) {
  static absl::Duration now;
  SeenStores seen(dir_, 2, [] { return now; });
  seen.Adopt({9, protocol::AsProvisional(first_.incarnation)});
  seen.NoteReachable(1, true);
  seen.NoteReachable(1, false);
  EXPECT_FALSE(seen.Admit(unrelated_, 0).ok()) << "the other member may only be restarting";
  now += SeenStores::kDownAfter;
  EXPECT_TRUE(seen.Admit(unrelated_, 0).ok());
  EXPECT_FALSE(seen.Admit(first_, 0).ok()) << "the final store is the client's own";
}

TEST_F(SeenStoresTest, RejectsAnOlderStoreAlsoAfterAnUnrelatedOneAndARestart) {
  SeenStores seen(dir_);
  for (const protocol::StoreId& store : {first_, forced_, restored_, unrelated_}) {
    ASSERT_TRUE(seen.Admit(store).ok());
  }
  EXPECT_EQ(seen.Header(), restored_.ToText() + "," + unrelated_.ToText());
  SeenStores restarted(dir_);
  for (SeenStores* const stores : {&seen, &restarted}) {
    EXPECT_THAT(stores->Admit(forced_).ToString(), testing::HasSubstr("replaced by a restore"));
    EXPECT_FALSE(stores->Admit({.incarnation = first_.incarnation}).ok());
    EXPECT_TRUE(stores->Admit(restored_).ok());
    EXPECT_TRUE(stores->Admit(protocol::SuccessorOf(first_, 7, 4000, 4)).ok()) << "the way back";
  }
}

TEST_F(SeenStoresTest, APresumedReplacementBindsOnlyOnceItIsKept) {
  protocol::StoreId presumed = protocol::AsPresumed(restored_);
  SeenStores seen(dir_);
  for (const protocol::StoreId& store : {first_, forced_, presumed, forced_})
    ASSERT_TRUE(seen.Admit(store).ok());
  EXPECT_EQ(SeenStores(dir_).Header(), forced_.ToText());
  EXPECT_FALSE(seen.Check(first_).ok());
  ++presumed.since_ms;
  ASSERT_TRUE(seen.Admit(presumed).ok());
  EXPECT_FALSE(SeenStores(dir_).Check(forced_).ok());
}

TEST_F(SeenStoresTest, AReplacedStoreReturnsWithALaterTime) {
  SeenStores seen(dir_);
  const protocol::StoreId kept = {first_.cluster_id, first_.incarnation, 5000};
  for (const protocol::StoreId& store : {first_, forced_, kept})
    ASSERT_TRUE(seen.Admit(store).ok());
  SeenStores restarted(dir_);
  restarted.AddFromFile({forced_.cluster_id, forced_.incarnation});
  EXPECT_EQ(restarted.Header(), kept.ToText());
  EXPECT_FALSE(restarted.Check(forced_).ok());
}

TEST_F(SeenStoresTest, AStoreThatWasCreatedAfterAnotherWasSeenIsNewer) {
  static absl::Duration now;
  static constexpr absl::Time kWallTime = absl::FromUnixSeconds(1'800'000'000);
  const auto created = [](const protocol::StoreId& from, int hours_from_now) {
    const uint64_t time = absl::ToUnixMillis(kWallTime + absl::Hours(hours_from_now));
    return protocol::SuccessorOf(from, 7, time, time);
  };
  SeenStores seen(
      dir_, 1, [] { return now; }, [] { return kWallTime; });
  const protocol::StoreId ahead = created(forced_, 24);
  ASSERT_TRUE(seen.Admit(ahead).ok());
  now += absl::Hours(2);
  EXPECT_FALSE(seen.Admit(created(forced_, -3)).ok()) << "it may be the earlier one";
  EXPECT_FALSE(seen.Admit(created(forced_, 1)).ok()) << "this client's clock may be slow";
  EXPECT_FALSE(seen.Admit(created(first_, -1)).ok()) << "it may be an ancestor";
  const protocol::StoreId later = created(forced_, -1);
  const std::string rejection = std::string(protocol::kRespondersStoreText) + later.ToText();
  EXPECT_TRUE(seen.OnError(0, rejection));
  EXPECT_FALSE(seen.OnError(0, rejection)) << "a repeated call would fail again";
  EXPECT_TRUE(SeenStores(dir_).Admit(later).ok());
  EXPECT_FALSE(SeenStores(dir_).Admit(ahead).ok());
}

TEST_F(SeenStoresTest, WritesNothingAndKeepsStreamsWhileNoStoreWasReplaced) {
  SeenStores seen(dir_);
  ASSERT_TRUE(seen.Admit(first_).ok());
  ASSERT_TRUE(seen.Admit(unrelated_).ok());
  EXPECT_TRUE(std::filesystem::is_empty(dir_));
  EXPECT_EQ(seen.version(), 0U);
  EXPECT_FALSE(seen.MayBeBehind(first_.ToText()));
  EXPECT_TRUE(seen.MayBeBehind(forced_.ToText()));
  ASSERT_TRUE(seen.Admit(forced_).ok());
  EXPECT_NE(seen.version(), 0U);
}

TEST_F(SeenStoresTest, ACacheFileDoesNotUndoARevertAndAForce) {
  const protocol::StoreId reverted_and_forced = protocol::SuccessorOf(first_, 7, 5000, 5);
  ASSERT_TRUE(SeenStores(dir_).Admit(reverted_and_forced).ok());
  SeenStores restarted(dir_);
  restarted.AddFromFile({7, forced_twice_.incarnation});
  EXPECT_TRUE(restarted.Admit(reverted_and_forced).ok());
}

TEST_F(SeenStoresTest, ACacheFileOfAnEarlierReleaseIsEnough) {
  SeenStores seen;
  seen.AddFromFile({7, forced_.incarnation});
  EXPECT_FALSE(seen.Admit(first_).ok());
}

TEST_F(SeenStoresTest, ClientsOfSeveralClustersShareADirectory) {
  SeenStores one(dir_);
  SeenStores other(dir_);
  ASSERT_TRUE(one.Admit(forced_).ok());
  ASSERT_TRUE(other.Admit(protocol::SuccessorOf(unrelated_, 9, 1, 1)).ok());
  const SeenStores restarted(dir_);
  EXPECT_FALSE(restarted.Check(first_).ok());
  EXPECT_FALSE(restarted.Check(unrelated_).ok());
}

TEST_F(SeenStoresTest, ManyForcedRecoveriesEvictNoOtherCluster) {
  SeenStores seen(dir_);
  ASSERT_TRUE(seen.Admit(protocol::SuccessorOf(unrelated_, 9, 1, 1)).ok());
  protocol::StoreId store = first_;
  for (size_t i = 0; i < 3 * SeenStores::kStoresMax; ++i) {
    store = protocol::SuccessorOf(store, 7, 2000, i);
    ASSERT_TRUE(seen.Admit(store).ok());
  }
  const SeenStores restarted(dir_);
  EXPECT_FALSE(restarted.Check(unrelated_).ok());
  EXPECT_FALSE(restarted.Check(forced_).ok());
  EXPECT_TRUE(restarted.Check(store).ok());
}

TEST_F(SeenStoresTest, WorksWithADamagedFileAndWithoutADisk) {
  std::ofstream(dir_ + "/stores") << "holdfast-stores 1\nnonsense\n" << forced_.ToText() << "\n7.";
  EXPECT_FALSE(SeenStores(dir_).Check(first_).ok());
  SeenStores without_disk(dir_ + "/stores/below-a-file");
  ASSERT_TRUE(without_disk.Admit(forced_).ok());
  EXPECT_FALSE(without_disk.Check(first_).ok());
}

}  // namespace
}  // namespace holdfast::internal
