// Tests which changes a mirror quarantines after crashes and after MarkBad, and for how long.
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

TEST_F(QuarantineTest, ASecondCrashInAnOutageQuarantinesTheChangeForAnHour) {
  Start();
  Commit({{"/a/k", "new"}});
  RefuseAll();
  Crash();
  AdvanceAndSave(absl::Seconds(50));
  ASSERT_TRUE(ServesNewest());
  Crash();
  AdvanceAndSave(absl::Minutes(59));
  EXPECT_EQ(Value("/a/k"), "good");
  AdvanceAndSave(absl::Minutes(1));
  EXPECT_TRUE(ServesNewest());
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

TEST(QuarantineTable, EveryCombinationOfFactsHasTheDocumentedLength) {
  for (unsigned facts = 0; facts < 2 * internal::kIsRepeat; ++facts) {
    const auto is = [facts](unsigned fact) { return (facts & fact) != 0; };
    int minutes = 1;
    if (is(internal::kIsRepeat)) minutes = 60;
    if (is(internal::kIsMarkedBad) && is(internal::kHasAllBlamedChanges)) minutes = 60;
    if (is(internal::kWasOverruled) || is(internal::kIsFirstCrashOnDecision)) minutes = 0;
    if (!is(internal::kHasBlamedChange)) minutes = 0;
    EXPECT_EQ(internal::QuarantineLength(facts), absl::Minutes(minutes)) << facts;
  }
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

TEST_F(QuarantineTest, APushOfAnyKeyEndsTheQuarantineAfterTwoKills) {
  Start();
  Commit({{"/a/k", "new"}});
  Crash();
  AdvanceAndSave(absl::Seconds(50));
  Crash();
  ASSERT_FALSE(ServesNewest());
  CommitDecision({{"/a/other", "off"}});
  EXPECT_TRUE(ServesNewest());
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

TEST_F(QuarantineTest, ASecondCrashQuarantinesTheCommonChangesForAnHour) {
  Start();
  Commit({{"/a/k", "bad"}, {"/a/other", "2"}});
  Crash(/*processes=*/20);
  Commit({{"/a/other", "3"}}, absl::Seconds(50));
  ASSERT_TRUE(ServesNewest());
  Crash(/*processes=*/20);
  Commit({{"/a/other", "4"}}, absl::Minutes(59));
  EXPECT_EQ(Value("/a/k"), "good");
  AdvanceAndSave(absl::Minutes(1));
  EXPECT_TRUE(ServesNewest());
}

TEST_F(QuarantineTest, AFixAlsoReleasesTheHarmlessChanges) {
  Start();
  Commit({{"/a/k", "bad"}, {"/a/other", "2"}});
  Crash();
  AdvanceAndSave(absl::Seconds(50));
  Crash();
  AdvanceAndSave(absl::Minutes(2));
  EXPECT_FALSE(ServesNewest());
  Commit({{"/a/k", "repaired"}});
  EXPECT_TRUE(ServesNewest());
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

TEST_F(QuarantineTest, MarkBadDoesNotLeadBackToDataThatWasMarkedBad) {
  Start();
  Commit({{"/a/k", "bad"}});
  AdvanceAndSave(kPastProbation);
  MarkBadFor(absl::Seconds(3));
  Commit({{"/a/k", "good"}});
  MarkBadFor(absl::Seconds(30));
  EXPECT_TRUE(ServesNewest());
  // The fixed data becomes the fallback.
  AdvanceAndSave(kPastProbation);
  Commit({{"/a/k", "bad again"}});
  MarkBadFor(absl::Seconds(1));
  EXPECT_EQ(Value("/a/k"), "good");
}

TEST_F(QuarantineTest, AMistakenMarkBadKeepsTheProtectionAgainstCrashes) {
  Start();
  MarkBadFor(absl::Seconds(1));
  Commit({{"/a/k", "deadly"}});
  Crash();
  EXPECT_EQ(Value("/a/k"), "good");
}

TEST_F(QuarantineTest, LateErrorsDoNotDiscardTheFallback) {
  Start();
  Commit({{"/a/k", "bad"}});
  MarkBadFor(absl::Seconds(30));
  Commit({{"/a/other", "2"}}, absl::Minutes(5));
  EXPECT_EQ(Value("/a/k"), "good");
  Commit({{"/a/k", "worse"}});
  EXPECT_TRUE(ServesNewest());
  MarkBadFor(absl::Seconds(1));
  EXPECT_EQ(Value("/a/k"), "good");
}

TEST_F(QuarantineTest, WronglyBlamedChangesDoNotBlockTheFix) {
  Start();
  Commit({{"/a/k", "bad"}});
  AdvanceAndSave(kPastProbation);
  Commit({{"/a/other", "2"}});
  MarkBadFor(absl::Seconds(65));
  EXPECT_EQ(Value("/a/other"), "1");
  Commit({{"/a/k", "good"}});
  EXPECT_TRUE(ServesNewest());
}

TEST_F(QuarantineTest, MarkBadOfNewerDataAppliesInTheMinuteAfterGoingBack) {
  Start(Policy::FailStatic().Probation(absl::Seconds(5)));
  Commit({{"/a/k", "bad"}});
  MarkBadFor(absl::Seconds(1));
  Commit({{"/a/k", "also bad"}});
  MarkBadFor(absl::Seconds(20));
  ASSERT_TRUE(ServesNewest()) << "the first marks were taken to be about the earlier value";
  Commit({{"/a/k", "repaired"}});
  MarkBadFor(absl::Seconds(2));
  EXPECT_TRUE(ServesNewest());
}

TEST_F(QuarantineTest, MarkBadDoesNotGoBackToDataThatOnlyAReplacedStoreHad) {
  Start();
  Commit({{"/a/k", "earlier"}}, absl::Seconds(40));
  Commit({{"/a/k", "restored"}});
  ++incarnation_;
  uplinks_->on_load = [this](Line& to, const Line::Load& load) {
    RespondToLoad(to, load, v1::LoadHead::UNCHANGED, Records());
  };
  FailWatch(line(), absl::UnavailableError("restored"));
  scheduler_->Advance(absl::Seconds(30));  // The probation of the earlier value would be over now.
  MarkBadFor(absl::Seconds(1));
  EXPECT_EQ(Value("/a/k"), "restored");
  scheduler_->Advance(kPastProbation);
  Commit({{"/a/k", "bad"}});
  MarkBadFor(absl::Seconds(1));
  EXPECT_EQ(Value("/a/k"), "restored") << "data that is good in the new store is a fallback again";
}

TEST_F(QuarantineTest, MarkBadGoesBackToTheRevisionAtWhichANewStoreHadTheGoodData) {
  Start();
  ++incarnation_;
  store_["/a/k"] = "restored";
  Reload();
  ASSERT_TRUE(ServesNewest());
  Commit({{"/a/k", "good"}});
  const uint64_t good_revision = revision_;
  Commit({{"/a/k", "bad"}});
  MarkBadFor(absl::Seconds(1));
  ASSERT_EQ(Value("/a/k"), "good");
  EXPECT_EQ(mirror().fresh().revision(), good_revision);
  EXPECT_EQ(mirror().Get("/a/k")->value->mod_revision, good_revision);
}

TEST_F(QuarantineTest, MarkBadReportsARevisionOfANewStoreWhoseRevisionsAreLower) {
  Start();
  ++incarnation_;
  revision_ = 5;
  uplinks_->on_load = [this](Line& to, const Line::Load& load) {
    RespondToLoad(to, load, v1::LoadHead::UNCHANGED, Records());
  };
  FailWatch(line(), absl::UnavailableError("replaced"));
  scheduler_->Advance(absl::Seconds(3));
  Commit({{"/a/k", "bad"}});
  ASSERT_TRUE(ServesNewest());
  MarkBadFor(absl::Seconds(1));
  ASSERT_EQ(Value("/a/k"), "good");
  EXPECT_EQ(mirror().fresh().revision(), 5U);
  EXPECT_EQ(mirror().Snapshot()->value.revision(), 5U);
}

TEST_F(QuarantineTest, MarkBadDoesNotGiveOlderDataTheAgeOfALaterVersion) {
  Start();
  Commit({{"/a/k", "reverted"}}, absl::Seconds(40));
  Commit({{"/a/k", "good"}}, absl::Seconds(10));
  Commit({{"/a/k", "bad"}}, absl::Seconds(15));
  MarkBadFor(absl::Seconds(1));
  ASSERT_EQ(Value("/a/k"), "reverted") << "it is the newest data whose probation is over";
  EXPECT_GE(mirror().fresh().MaxAge(), absl::Seconds(26));
}

TEST_F(QuarantineTest, MarkBadGoesBackToADecisionAndNoFurther) {
  Start();
  CommitDecision({{"/a/k", "pushed"}});
  Commit({{"/a/other", "bad"}});
  MarkBadFor(absl::Seconds(30));
  EXPECT_EQ(Value("/a/k"), "pushed");
  EXPECT_EQ(Value("/a/other"), "1");
  CommitDecision({{"/a/other", "2"}});
  MarkBadFor(absl::Seconds(30));
  EXPECT_TRUE(ServesNewest());
}

TEST_F(QuarantineTest, ALateMarkDoesNotLeadFromTheFixBackToABadDecision) {
  Start();
  Commit({{"/a/k", "bad"}});
  MarkBadFor(absl::Seconds(1));
  CommitDecision({{"/a/k", "bad push"}});
  MarkBadFor(absl::Seconds(2));
  ASSERT_EQ(Value("/a/k"), "bad push");
  Commit({{"/a/k", "fixed"}});
  MarkBadFor(absl::Seconds(12));
  EXPECT_EQ(Value("/a/k"), "fixed");
}

TEST_F(QuarantineTest, OneCrashDoesNotUndoADecision) {
  Start();
  for (const char* value : {"pushed", "pushed later"}) {
    CommitDecision({{"/a/k", value}});
    const auto serve = std::exchange(uplinks_->on_load, nullptr);
    Crash(/*processes=*/3);
    EXPECT_EQ(Value("/a/k"), value) << "from the disk";
    uplinks_->on_load = serve;
    Restart();
    Commit({{"/a/other", value}}, kPastProbation);
    ASSERT_TRUE(ServesNewest());
  }
}

TEST_F(QuarantineTest, ADecisionThatCrashesEveryProcessIsQuarantinedAfterTheSecond) {
  Start();
  CommitDecision({{"/a/k", "deadly"}});
  Crash();
  ASSERT_EQ(Value("/a/k"), "deadly");
  Crash();
  EXPECT_EQ(Value("/a/k"), "good");
}

TEST_F(QuarantineTest, ADecisionSurvivesACrashAfterWritesRestartsAndCrashes) {
  Start();
  for (const char* value : {"pushed", "pushed again", "pushed once more"}) {
    Commit({{"/a/other", "before"}});
    CommitDecision({{"/a/k", value}});
    Commit({{"/a/other", value}});
    if (value == std::string("pushed again")) Restart();
    Crash();
    ASSERT_TRUE(ServesNewest()) << value;
  }
  // Once these changes have passed their probation, a crash causes a quarantine again.
  AdvanceAndSave(kPastProbation);
  Commit({{"/a/other", "deadly"}});
  Crash();
  EXPECT_EQ(Value("/a/k"), "pushed once more");
  EXPECT_EQ(Value("/a/other"), "pushed once more");
}

TEST_F(QuarantineTest, ARejectedDecisionDoesNotClearTheRecordOfACrash) {
  Start();
  Commit({{"/a/k", "deadly"}});
  Crash();
  CommitDecision({{"/a/k", ValueOfSize(100'000)}});
  ASSERT_FALSE(ServesNewest());
  Restart();
  EXPECT_EQ(Value("/a/k"), "good");
}

TEST_F(QuarantineTest, ADecisionAboutAQuarantinedKeyEndsItsQuarantine) {
  Start();
  Commit({{"/a/k", "new"}});
  MarkBadFor(absl::Seconds(1));
  CommitDecision({{"/a/other", "2"}});
  EXPECT_EQ(Value("/a/k"), "good");
  CommitDecision({{"/a/k", "new"}});
  EXPECT_TRUE(ServesNewest());
  AdvanceAndSave(kPastProbation);
  Commit({{"/a/k", "newer"}});
  Crash();
  ASSERT_EQ(Value("/a/k"), "new");
  CommitDecision({{"/a/k", "newer"}});
  EXPECT_TRUE(ServesNewest());
}

}  // namespace
}  // namespace holdfast::test
