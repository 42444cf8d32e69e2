// Tests the compactor on a real store, with a fake Raft node and a short period (Changes H10).
// compaction_schedule_test.cc tests when each compaction is due.
#include "server/maintenance/compactor.h"

#include <gtest/gtest.h>

#include <atomic>
#include <filesystem>
#include <memory>
#include <optional>
#include <string>

#include "absl/time/clock.h"
#include "base/rng.h"
#include "server/apply/marker_keys.h"
#include "tests/eventually.h"
#include "tests/server/kv/kv_test_member.h"
#include "tests/storage/mvcc/mvcc_test_util.h"

namespace holdfast::server {
namespace {

class CompactorTest : public ::testing::Test, protected testing::TestMember {
 protected:
  static constexpr SpaceUse kFullDisk = {.room = 0, .margin = 10'000'000};
  static constexpr uint64_t kIncarnation = 77;
  static constexpr int64_t kNewest = 1001;
  static constexpr int64_t kRevisionsKept = 100;
  static constexpr int64_t kFurthest = kNewest - kRevisionsKept;
  static constexpr CompactionPolicy kShort = {.period = absl::Milliseconds(30),
                                              .revisions = kRevisionsKept};

  CompactorTest() : TestMember(KvService::Options()) {
    command::v1::Command birth;
    birth.mutable_cluster_birth()->set_incarnation(kIncarnation);
    node_->ApplyForeign(birth.SerializeAsString());
    base::Rng rng(TestSeed());
    std::string value(1000, '\0');
    while (machine_->applied_state().revision < kNewest) {
      for (char& c : value) c = static_cast<char>(rng.Next());
      Put("k", value);
    }
    CHECK_OK(machine_->store()->Flush().status());
  }

  void Put(const std::string& key, const std::string& value) {
    command::v1::Command command;
    command.mutable_put()->set_key(key);
    command.mutable_put()->set_value(value);
    node_->ApplyForeign(command.SerializeAsString());
  }
  void WriteSegments() {
    base::Rng rng(1);
    std::string value(100'000, '\0');
    for (int i = 0; i < 100; ++i) {
      for (char& c : value) c = static_cast<char>(rng.Next());
      Put("k", value);
    }
  }
  void CompactAll() {
    command::v1::Command command;
    command.mutable_compaction()->set_revision(machine_->applied_state().revision);
    node_->ApplyForeign(command.SerializeAsString());
  }
  uint64_t bytes() const { return machine_->store()->disk_bytes(); }
  void Start(const CompactionPolicy& policy, uint64_t history_bytes, int64_t quota_bytes = 0) {
    // Without a data directory, the free space on the test machine's disk has no effect.
    compactor_.emplace(MemberContext{.runtime = base::Runtime::System(),
                                     .node = node_.get(),
                                     .machine = machine_.get(),
                                     .pipeline = pipeline_.get(),
                                     .on_fatal = [this](const absl::Status&) { stopped_ = true; }},
                       Compactor::Options{.policy = policy,
                                          .history_bytes = history_bytes,
                                          .data_dir = "",
                                          .space = {.quota_bytes = quota_bytes},
                                          .measure = [this] { return disk_; }},
                       &stats_);
  }
  int64_t compacted() const { return machine_->applied_state().compact_revision; }
  // Waits until the first compaction was due, which sets the horizon. Then stops the compactor and
  // returns the compacted revision.
  int64_t CompactedOnceDue() {
    EXPECT_TRUE(Eventually([this] { return stats_.horizon == kFurthest; }));
    compactor_->Stop();
    return compacted();
  }
  bool CompactsTo(int64_t revision) const {
    return Eventually([&] { return compacted() >= revision; }) && compacted() == revision;
  }
  void BecomeFollower(absl::Duration age) {
    node_->set_leader(NodeId(2), Term(3));
    raft::Claim proof;
    proof.at = base::RealClock::Get()->Sample();
    proof.extra = age;
    node_->set_claim(proof);
  }

  std::atomic<bool> stopped_ = false;
  SpaceUse disk_;
  HistoryFigures stats_;
  std::optional<Compactor> compactor_;
};

TEST_F(CompactorTest, NothingIsCompactedWhileTheHistoryIsSmall) {
  Start(kShort, 3'000'000);
  EXPECT_EQ(CompactedOnceDue(), 0);
  EXPECT_NEAR(static_cast<double>(stats_.bytes), 1e6, 1e5);
  EXPECT_EQ(stats_.bytes_max, 3'000'000u);
}

TEST_F(CompactorTest, OnlyTheExcessIsCompacted) {
  Start(kShort, 500'000);
  ASSERT_TRUE(Eventually([this] { return compacted() > 0; }));
  // The history is measured in whole blocks, each of which holds about 64 of these revisions.
  EXPECT_NEAR(static_cast<double>(CompactedOnceDue()), 550, 50);
}

TEST_F(CompactorTest, TheNumberOfRevisionsDoesNotLiftTheLimit) {
  Start(kShort, 1);
  EXPECT_TRUE(CompactsTo(kNewest));
}

TEST_F(CompactorTest, RecentHistoryStaysWhileTheDiskHasRoom) {
  Start({}, 1, /*quota_bytes=*/1);
  ASSERT_TRUE(Eventually([this] { return stats_.bytes > 0; }));  // The compactor has run once.
  compactor_->Stop();
  EXPECT_EQ(compacted(), 0);
}

TEST_F(CompactorTest, RecentHistoryIsCompactedWhenSpaceIsShort) {
  BecomeFollower(-absl::Hours(1));
  disk_ = kFullDisk;
  Start({}, 0);
  ASSERT_TRUE(Eventually([this] { return compacted() > 0; }));
  EXPECT_LT(compacted(), kNewest);
  EXPECT_GT(stats_.early_compactions, 0U);
}

TEST_F(CompactorTest, WithoutHistoryBytesTheScheduleAloneDecides) {
  Start(kShort, 0);
  EXPECT_TRUE(CompactsTo(kFurthest));
  EXPECT_EQ(stats_.horizon, 0);
}

TEST_F(CompactorTest, AnExplicitRetentionIgnoresTheHistorySize) {
  Start({.mode = CompactionPolicy::Mode::kPeriodic, .period = kShort.period}, 3'000'000);
  EXPECT_TRUE(CompactsTo(kNewest));
  EXPECT_EQ(stats_.bytes_max, 0u);
  EXPECT_EQ(stats_.horizon, 0);
}

TEST_F(CompactorTest, SegmentsAreDeletedSoonAfterAnyCompaction) {
  WriteSegments();
  Start({.mode = CompactionPolicy::Mode::kOff}, 0);
  EXPECT_GT(bytes(), 10'000'000U);
  CompactAll();
  EXPECT_TRUE(Eventually([this] { return bytes() < 5'000'000; }));
}

TEST_F(CompactorTest, SegmentsAreDeletedSoonAfterTheirLastReaderEnds) {
  WriteSegments();
  auto view = machine_->store()->NewView();
  CompactAll();
  CHECK_OK(machine_->Flush().status());
  Start({.mode = CompactionPolicy::Mode::kOff}, 0);
  ASSERT_TRUE(Eventually([this] { return stats_.bytes > 0; }));  // The compactor has run once.
  EXPECT_GT(bytes(), 10'000'000U);
  view.reset();
  EXPECT_TRUE(Eventually([this] { return bytes() < 5'000'000; }));
}

TEST_F(CompactorTest, AFlushThatFailsStopsTheMember) {
  WriteSegments();
  CompactAll();
  std::filesystem::remove_all(dir_ / "sm");
  Start({.mode = CompactionPolicy::Mode::kOff}, 0);
  EXPECT_TRUE(Eventually([this] { return stopped_.load(); }));
}

TEST_F(CompactorTest, AQuotaLowersTheLimit) {
  Start(kShort, 3'000'000, /*quota_bytes=*/1);
  EXPECT_TRUE(CompactsTo(kNewest));
}

TEST_F(CompactorTest, AFollowerLeavesTheHistoryLimitToTheLeader) {
  BecomeFollower(absl::ZeroDuration());
  Start(kShort, 1);
  EXPECT_EQ(CompactedOnceDue(), 0);
}

TEST_F(CompactorTest, ADispensableMemberThatIsShortOfSpaceDoesNotCompact) {
  BecomeFollower(-absl::Hours(1));  // The data stays fresh even on the slowest machine.
  disk_ = kFullDisk;
  disk_.is_dispensable = true;
  Start(kShort, 3'000'000);
  EXPECT_EQ(CompactedOnceDue(), 0);
}

TEST_F(CompactorTest, AStaleFollowerThatIsShortOfSpaceDoesNotCompact) {
  BecomeFollower(absl::Minutes(1));
  disk_ = kFullDisk;
  Start(kShort, 3'000'000);
  EXPECT_EQ(CompactedOnceDue(), 0);
}

TEST_F(CompactorTest, StopsAtAnUnfinishedRollbackUntilThatIsOld) {
  v1::Repair rollback;
  rollback.set_prefix("k");
  rollback.set_to_revision(300);
  rollback.set_incarnation(kIncarnation);
  rollback.set_at_ms(absl::ToUnixMillis(absl::Now()));
  Put(RollbackMarkerKey("k"), EncodeMarker(rollback));
  Start({.mode = CompactionPolicy::Mode::kPeriodic, .period = kShort.period}, 0);
  EXPECT_TRUE(CompactsTo(300));

  rollback.set_at_ms(absl::ToUnixMillis(absl::Now() - absl::Hours(25)));
  Put(RollbackMarkerKey("k"), EncodeMarker(rollback));
  EXPECT_TRUE(Eventually([this] { return compacted() == kNewest + 2; }));
}

}  // namespace
}  // namespace holdfast::server
