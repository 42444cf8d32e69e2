// Tests which changes a mirror quarantines after a crash, and for how long.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <thread>
#include <tuple>
#include <utility>

#include "tests/client/accept_fixture.h"

namespace holdfast::test {
namespace {

class QuarantineTest : public AcceptTest {
 protected:
  QuarantineTest() {
    EnableDiskCache();
    keeps_revisions_ = true;
    store_ = {{"/a/k", "good"}, {"/a/other", "1"}};
  }

  void Start(const Policy& policy = Policy::FailStatic()) {
    policy_ = policy;
    Begin(policy);
    AdvanceAndSave(kPastProbation);
  }
  void AdvanceAndSave(absl::Duration time) {
    WriteCopies();
    scheduler_->Advance(time);
    WriteCopies();
  }
  void WriteCopies(bool at_served_revision = false) {
    done_ = false;
    std::thread writer([this, at_served_revision] {
      set_->WriteCopies(at_served_revision);
      done_ = true;
    });
    while (!done_) scheduler_->Drain();
    writer.join();
    scheduler_->Drain();
  }
  // Simulates `processes` processes that crash at once. When this returns, the next process has run
  // for 12 s.
  void Crash(int processes = 1) {
    namespace fs = std::filesystem;
    WriteCopies();
    const std::string left = dir_ + ".left";
    fs::copy(dir_, left);
    Close();
    for (const fs::directory_entry& file : fs::directory_iterator(left)) {
      if (file.path().extension().string().starts_with(".trial") &&
          !fs::exists(dir_ / file.path().filename())) {
        for (int i = 1; i < processes; ++i)
          fs::copy(file, dir_ / file.path().filename() += std::to_string(i));
      }
    }
    fs::copy(left, dir_, fs::copy_options::overwrite_existing | fs::copy_options::recursive);
    fs::remove_all(left);
    Begin(policy_);
  }
  // Expects that the quarantine which Crash has begun lasts for `length`, and waits for its end.
  void ExpectHoldOf(absl::Duration length) {
    SCOPED_TRACE(absl::FormatDuration(length));
    ASSERT_TRUE(mirror().rejection_cause().has_value());
    EXPECT_EQ(mirror().rejection_cause()->is_short, length == absl::Minutes(1));
    AdvanceAndSave(length - absl::Seconds(13));
    EXPECT_FALSE(ServesNewest());
    EXPECT_EQ(Value("/a/k"), "good");
    AdvanceAndSave(absl::Seconds(2));
    EXPECT_TRUE(ServesNewest());
  }
  void MarkBadFor(absl::Duration time) {
    for (; time > absl::ZeroDuration(); time -= absl::Seconds(1)) {
      mirror().MarkBad("errors rose");
      scheduler_->Advance(absl::Seconds(1));
    }
  }

  Policy policy_ = Policy::FailStatic();
};

TEST_F(QuarantineTest, OneCrashQuarantinesAChangeForAMinute) {
  Start();
  Commit({{"/a/k", "new"}});
  Crash(/*processes=*/3);
  EXPECT_EQ(Value("/a/k"), "good");
  EXPECT_EQ(mirror().rejection_cause()->DescribeEnd({}), "until it is tried again in 48s");
  EXPECT_TRUE(mirror().rejection_cause()->is_short);
  EXPECT_THAT(set_->Metrics(), ::testing::HasSubstr(R"(held{prefix="/a/",reason="quarantine"} 1)"));
  AdvanceAndSave(absl::Seconds(47));
  EXPECT_EQ(Value("/a/k"), "good");
  AdvanceAndSave(absl::Seconds(2));
  EXPECT_TRUE(ServesNewest());
  // Once the change has passed its probation, the crash is forgotten.
  AdvanceAndSave(kPastProbation);
  uplinks_->on_load = nullptr;
  Restart();
  EXPECT_EQ(Value("/a/k"), "new");
}

TEST_F(QuarantineTest, AQuarantineEndsOnTimeInAnOutage) {
  Start();
  Commit({{"/a/k", "new"}});
  const auto serve = std::pair(uplinks_->on_load, uplinks_->on_request);
  RefuseAll();
  Crash();
  ASSERT_TRUE(mirror().rejection_cause().has_value());
  EXPECT_EQ(mirror().rejection_cause()->DescribeEnd({}), "until it is tried again in 48s");
  Restart();
  AdvanceAndSave(absl::Seconds(35));
  EXPECT_EQ(Value("/a/k"), "good");
  AdvanceAndSave(absl::Seconds(2));
  EXPECT_TRUE(ServesNewest());
  EXPECT_EQ(mirror().fresh().source(), Source::kDisk);
  EXPECT_GE(mirror().fresh().MaxAge(), absl::Seconds(61));
  std::tie(uplinks_->on_load, uplinks_->on_request) = serve;
  AdvanceAndSave(absl::Seconds(5));
  EXPECT_EQ(mirror().status().loads, 0U) << "it resumes from the file's revision";
  Commit({{"/a/k", "newer"}});
  EXPECT_TRUE(ServesNewest());
}

TEST_F(QuarantineTest, EachRepeatDoublesTheQuarantineUpToAnHour) {
  Start();
  Commit({{"/a/k", "deadly"}});
  for (const int minutes : {1, 2, 4, 8, 16, 32, 60, 60, 60}) {
    Crash(/*processes=*/5);
    ExpectHoldOf(absl::Minutes(minutes));
  }
}

TEST_F(QuarantineTest, RepeatsDoubleTheQuarantineInAnOutageToo) {
  Start();
  Commit({{"/a/k", "deadly"}});
  RefuseAll();
  for (const int minutes : {1, 2, 4}) {
    Crash();
    ExpectHoldOf(absl::Minutes(minutes));
  }
}

TEST_F(QuarantineTest, ACrashRightAfterAStartFromTheSameDataIsARepeat) {
  Start();
  Commit({{"/a/k", "deadly"}});
  Crash();
  ExpectHoldOf(absl::Minutes(1));
  Restart();
  Crash();
  ExpectHoldOf(absl::Minutes(2));
}

TEST_F(QuarantineTest, ManyChangesAreHeldAsAWholeUntilAnyOfThemChanges) {
  Start(Policy::Latest().Probation(absl::Minutes(1)));
  Commit(Keys(0, 100, "deadly"));
  Crash();
  ExpectHoldOf(absl::Minutes(1));
  Crash();
  ASSERT_FALSE(ServesNewest());
  for (const char* value : {"corrected", "deadly"}) {
    Commit(Keys(0, 1, value));
    EXPECT_TRUE(ServesNewest()) << value;
  }
}

TEST_F(QuarantineTest, AnApprovedChangeNeedsNoSecondApprovalInAnOutage) {
  Add(Keys(0, 40, "v"));
  Start();
  Commit(Keys(0, 36, ""));
  Accept();
  ASSERT_TRUE(ServesNewestAfterPoll());
  RefuseAll();
  approvals_.clear();
  Crash();
  EXPECT_EQ(Value("/a/1000"), "v");
  AdvanceAndSave(absl::Seconds(50));
  EXPECT_TRUE(ServesNewest()) << RejectionReason();
}

TEST_F(QuarantineTest, ACrashOnAnUnprovenFileHoldsItForAMinuteInAnOutage) {
  Start();
  Commit({{"/a/k", "new"}});
  RefuseAll();
  Restart();
  ASSERT_TRUE(ServesNewest());
  Crash();
  AdvanceAndSave(absl::Seconds(47));
  EXPECT_EQ(Value("/a/k"), "good");
  AdvanceAndSave(absl::Seconds(2));
  EXPECT_TRUE(ServesNewest());
}

TEST_F(QuarantineTest, TheDefaultsStandInForTheOnlyFileOnlyDuringItsQuarantine) {
  Begin();
  RefuseAll();
  Crash(/*processes=*/2);
  AdvanceAndSave(absl::Seconds(45));
  EXPECT_EQ(mirror().fresh().source(), Source::kDefault);
  AdvanceAndSave(absl::Seconds(6));
  EXPECT_TRUE(ServesNewest());
}

TEST_F(QuarantineTest, ACrashAlsoHoldsAnEarlierFileWithTheSameRecords) {
  Start();
  Commit({{"/a/k", "new"}});
  ++revision_;
  AdvanceAndSave(absl::Seconds(2));
  WriteCopies(/*at_served_revision=*/true);
  RefuseAll();
  Restart();
  ASSERT_TRUE(ServesNewest());
  Crash();
  EXPECT_EQ(Value("/a/k"), "good");
  AdvanceAndSave(absl::Seconds(50));
  EXPECT_TRUE(ServesNewest());
}

TEST_F(QuarantineTest, ASkippedFileDoesNotReturnAfterTheClusterHasCorrectedIt) {
  Start();
  Commit({{"/a/k", "new"}});
  Crash();
  Commit({{"/a/k", "corrected"}});
  RefuseAll();
  FailWatch(line(), absl::UnavailableError("gone"));
  AdvanceAndSave(absl::Minutes(2));
  EXPECT_TRUE(ServesNewest());
  EXPECT_EQ(line().loads.back().request.revision(), revision_);
}

TEST_F(QuarantineTest, RestartsDoNotMoveTheAnnouncedEnd) {
  Start();
  Commit({{"/a/k", "new"}});
  Crash();
  for (const int left : {48, 36, 24, 12}) {
    EXPECT_EQ(mirror().rejection_cause().value_or(internal::RejectionCause()).until,
              absl::Seconds(left));
    Restart();
  }
  EXPECT_TRUE(ServesNewest());
}

TEST_F(QuarantineTest, OnlyALaterApprovalOfItsKeysEndsAQuarantine) {
  Start();
  Commit({{"/a/k", ValueOfSize(10'000)}});
  Accept();
  ASSERT_TRUE(ServesNewestAfterPoll());
  Crash();
  Accept("/a/other");
  EXPECT_FALSE(ServesNewestAfterPoll());
  Accept();
  EXPECT_TRUE(ServesNewestAfterPoll());
  uplinks_->on_load = nullptr;
  Restart();
  EXPECT_TRUE(ServesNewest()) << "also after a restart in an outage";
}

TEST_F(QuarantineTest, LatestIgnoresTheCrashesOfOtherPolicies) {
  Start();
  Commit({{"/a/k", "new"}});
  policy_ = Policy::Latest();
  Crash();
  EXPECT_TRUE(ServesNewest());
}

TEST_F(QuarantineTest, ShortLivedProcessesGetTheChangeToo) {
  Start();
  Commit({{"/a/k", "new"}});
  Crash();
  Restart();
  EXPECT_FALSE(ServesNewest());
  for (int i = 0; i < 9; ++i) Restart();
  EXPECT_TRUE(ServesNewest());
  const auto serve = std::exchange(uplinks_->on_load, nullptr);
  Restart();
  EXPECT_EQ(Value("/a/k"), "new") << "from the disk";
  uplinks_->on_load = serve;
  Close();
  scheduler_->Advance(absl::Hours(3));
  Begin();
  Crash();
  AdvanceAndSave(absl::Seconds(50));
  EXPECT_TRUE(ServesNewest()) << "so much later, another accident is no repeat";
}

TEST_F(QuarantineTest, ACrashedCacheFileStaysUnusedAfterItsKeyIsDeleted) {
  Start(Policy::FailStatic().Probation(absl::Seconds(5)));
  Commit({{"/a/added", "deadly"}});
  Crash();
  Commit({{"/a/added", ""}});
  AdvanceAndSave(absl::Seconds(10));
  uplinks_->on_load = nullptr;
  Restart();
  EXPECT_EQ(Value("/a/added"), "none");
}

TEST_F(QuarantineTest, OnlyAWriteOfAHeldKeyEndsTheHoldOfAllChanges) {
  Start();
  // A correction, the same value again, a deletion and a revert.
  for (const char* value : {"corrected", "deadly", "", "good"}) {
    Commit({{"/a/k", "good"}, {"/a/other", "1"}, {"/a/unrelated", "1"}});
    AdvanceAndSave(kPastProbation);
    Commit({{"/a/k", "deadly"}, {"/a/other", "2"}});
    Crash();
    Commit({{"/a/unrelated", "2"}});
    EXPECT_EQ(Value("/a/other"), "1") << value;
    Commit({{"/a/k", value}});
    EXPECT_TRUE(ServesNewest()) << value;
  }
}

TEST_F(QuarantineTest, AWriteEndsTheHoldAlsoIfItArrivesInAFullSync) {
  Start();
  Commit({{"/a/k", "deadly"}});
  Crash();
  Reload();
  EXPECT_EQ(Value("/a/k"), "good");
  extra_fields_["/a/k"].set_mod_revision(static_cast<int64_t>(++revision_));
  Reload();
  EXPECT_TRUE(ServesNewest());
}

TEST_F(QuarantineTest, AReplayOfTheHeldWritesDoesNotEndTheHold) {
  Start();
  const uint64_t good_revision = revision_;
  const auto write = [this] {
    Commit({{"/a/k", "deadly"}, {"/a/other", "2"}});
    Commit({{"/a/other", "3"}});
  };
  write();
  revision_ = good_revision;  // The successor resumes from there.
  Crash();
  write();
  EXPECT_EQ(Value("/a/k"), "good");
}

TEST_F(QuarantineTest, ARestoreKeepsTheHoldOnlyIfItKeepsTheChanges) {
  Start();
  Commit({{"/a/k", "deadly"}, {"/a/other", "2"}});
  ++incarnation_;
  extra_fields_.clear();
  revision_ += 100;
  Crash();
  EXPECT_EQ(Value("/a/k"), "good");
  ++incarnation_;
  revision_ = 5;
  store_["/a/k"] = "restored";
  Reload();
  EXPECT_TRUE(ServesNewest());
}

TEST_F(QuarantineTest, ACrashDuringAFixCostsAMinute) {
  Start();
  Commit({{"/a/k", "deadly"}, {"/a/other", "2"}});
  Crash();
  ExpectHoldOf(absl::Minutes(1));
  Crash();
  Commit({{"/a/k", "corrected"}}, absl::Seconds(50));
  ASSERT_TRUE(ServesNewest());
  Crash();
  ExpectHoldOf(absl::Minutes(1));
}

TEST_F(QuarantineTest, ARejectedWriteDoesNotClearTheRecordOfACrash) {
  Start();
  Commit({{"/a/k", "deadly"}});
  Crash();
  Commit({{"/a/k", ValueOfSize(100'000)}});
  ASSERT_FALSE(ServesNewest());
  Restart();
  EXPECT_EQ(Value("/a/k"), "good");
}

TEST_F(QuarantineTest, MarkBadDoesNotGoBack) {
  Start();
  Commit({{"/a/k", "harmful"}});
  MarkBadFor(absl::Seconds(30));
  EXPECT_TRUE(ServesNewest());
}

TEST_F(QuarantineTest, ACrashDoesNotLeadBackToDataThatWasMarkedBadInProbation) {
  Start();
  Commit({{"/a/k", "harmful"}});
  MarkBadFor(kPastProbation);
  WriteCopies();
  Commit({{"/a/k", "corrected"}});
  Crash();
  EXPECT_EQ(Value("/a/k"), "good");
}

}  // namespace
}  // namespace holdfast::test
