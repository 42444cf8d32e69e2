// Tests a mirror's part in a staged rollout, in virtual time. The test plays the member.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <future>
#include <iterator>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/rng.h"
#include "tests/client/guarded_fixture.h"

namespace holdfast::test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using TrialState = v1::MirrorCheckIn::Trial;

// Within this time, a mirror has received a bookmark and has checked in.
constexpr absl::Duration kCheckedIn = absl::Seconds(2);

class MirrorTrial : public GuardedTest {
 protected:
  MirrorTrial() {
    store_ = {{"/a/k", "old"}, {"/a/other", "old"}};
    uplinks_->on_check_in = [this](const v1::CheckInRequest& request) {
      return RespondToCheckIn(request);
    };
    scheduler_->StandStillWhile([this] { return mirror().validating(); });
  }

  // Closing sends a last check-in, whose handler needs the fields of this class.
  void TearDown() override {
    if (set_ != nullptr) Close();
  }

  void Begin(Policy policy = Policy::FailStatic()) {
    GuardedTest::Begin(std::move(policy));
    AwaitDisk();
    scheduler_->Advance(kPastProbation);
    AwaitDisk();
    mirror().OnChange([this](const MirrorSnapshot&, const MirrorSnapshot& after) {
      const std::string value(after.Find("/a/k").value_or(EntryView()).value);
      if (seen_.empty() || seen_.back() != value) seen_.push_back(value);
    });
    scheduler_->Drain();
  }
  // Starts a rollout that offers `changes` to the mirror. An empty value deletes its key.
  void Offer(const Records& changes, bool accept = false) {
    offer_.Clear();
    offer_.set_base_revision(static_cast<int64_t>(revision_));
    offer_.set_rollout(static_cast<int64_t>(revision_));
    offer_.set_accept(accept);
    for (const auto& [key, value] : changes) {
      v1::KeyChange* const change = offer_.add_changes();
      change->set_key(key);
      change->set_value(value);
      change->set_deleted(value.empty());
    }
    rollouts_ = static_cast<int64_t>(++revision_);
    scheduler_->Advance(kCheckedIn);
  }
  void EndRollout() {
    offer_.Clear();
    rollouts_ = 0;
    ++revision_;
    scheduler_->Advance(kCheckedIn);
  }
  v1::CheckInResponse RespondToCheckIn(const v1::CheckInRequest& request) {
    hanging_ = request.hanging_size();
    if (request.mirrors().empty()) return {};
    last_check_in_ = request;
    ++check_ins_;
    v1::CheckInResponse response;
    response.set_revision(static_cast<int64_t>(revision_));
    response.set_incarnation(incarnation_);
    response.set_next_ms(5000);
    if (member_is_stale_) return response;
    response.set_valid_ms(60'000);
    if (offer_.rollout() == 0) return response;
    *response.add_offers() = offer_;
    response.mutable_offers(0)->set_mirror(request.mirrors(0).id());
    return response;
  }
  const TrialState& ReportedTrial() const { return last_check_in_.mirrors(0).trials(0); }
  // A real thread writes the disk cache, and virtual time does not wait for it.
  void AwaitDisk() {
    if (!dir_.empty()) OnAnotherThread([this] { set_->WriteCopies(); });
  }
  // Restarts with the disk as it is at this moment, as if the process had been killed.
  void CrashAndRestart() {
    AwaitDisk();
    const std::string copy = dir_ + ".crashed";
    std::filesystem::copy(dir_, copy, std::filesystem::copy_options::recursive);
    Close();
    std::filesystem::remove_all(dir_);
    std::filesystem::rename(copy, dir_);
    // The successor loads a snapshot, whose keys must not look newer than the offer.
    ++revision_;
    if (offer_.rollout() != 0) written_at_ = offer_.base_revision();
    GuardedTest::Begin();
  }
  // Runs a call that waits for the scheduler, while this thread runs the scheduler.
  template <class Call>
  auto OnAnotherThread(Call call) -> decltype(call()) {
    auto result = std::async(std::launch::async, call);
    // No deadline: this only polls whether the call has ended.
    while (result.wait_for(std::chrono::seconds(0)) != std::future_status::ready)
      scheduler_->Drain();
    return result.get();
  }
  static Policy RejectingBad() {
    return Policy::FailStatic().Validate([](const MirrorSnapshot&, const MirrorSnapshot& after) {
      const bool bad = after.Find("/a/k").value_or(EntryView()).value == "bad";
      return bad ? absl::InvalidArgumentError("no good") : absl::OkStatus();
    });
  }

  v1::CheckInResponse::Offer offer_;
  bool member_is_stale_ = false;
  v1::CheckInRequest last_check_in_;
  int hanging_ = 0;
  int check_ins_ = 0;
  std::vector<std::string> seen_;  // The successive values of /a/k.
};

TEST_F(MirrorTrial, WithoutARolloutItNeverChecksIn) {
  Begin();
  Commit({{"/a/k", "new"}});
  Close();
  EXPECT_EQ(check_ins_, 0);
}

TEST_F(MirrorTrial, TheChangeIsServedAndLabelledUntilTheRolloutIsHalted) {
  Begin();
  Offer({{"/a/k", "new"}});
  EXPECT_TRUE(mirror().Get("/a/k")->fresh.trial());
  EXPECT_FALSE(mirror().Get("/a/other")->fresh.trial());
  EXPECT_EQ(mirror().status().trial, offer_.rollout());
  scheduler_->Advance(absl::Minutes(3));
  EXPECT_EQ(ReportedTrial().state(), TrialState::SERVING);
  EXPECT_NEAR(static_cast<double>(ReportedTrial().served_ms()), 180'000, 6000);
  Commit({{"/a/other", "changed meanwhile"}});
  EXPECT_EQ(Value("/a/other"), "changed meanwhile");
  EndRollout();
  EXPECT_THAT(seen_, ElementsAre("old", "new", "old"));
  EXPECT_FALSE(mirror().Snapshot()->fresh.trial());
  EXPECT_TRUE(ServesNewest());
}

TEST_F(MirrorTrial, ReadersSeeNothingOfTheCommit) {
  int validated = 0;
  Begin(Policy::FailStatic().Validate([&validated](const auto&, const auto&) {
    ++validated;
    return absl::OkStatus();
  }));
  Offer({{"/a/k", "new"}, {"/a/more", "new"}});
  validated = 0;
  Commit({{"/a/k", "new"}, {"/a/more", "new"}}, absl::ZeroDuration());
  EndRollout();
  EXPECT_THAT(seen_, ElementsAre("old", "new"));
  EXPECT_EQ(validated, 0);
  EXPECT_FALSE(mirror().Get("/a/k")->fresh.trial());
  EXPECT_EQ(mirror().Get("/a/k")->value.value_or(Entry()).mod_revision, revision_ - 1);
}

TEST_F(MirrorTrial, ARejectedChangeIsNeverServedNorTriedAgain) {
  Begin(RejectingBad());
  Offer({{"/a/k", "bad"}});
  EXPECT_EQ(ReportedTrial().state(), TrialState::REJECTED);
  EXPECT_THAT(ReportedTrial().why(), HasSubstr("no good"));
  scheduler_->Advance(absl::Minutes(1));
  EXPECT_EQ(last_check_in_.mirrors(0).trials_size(), 1);
  EXPECT_THAT(seen_, ElementsAre("old"));
  EXPECT_TRUE(ServesNewest()) << "the store's own data is not held back";
}

TEST_F(MirrorTrial, AChangeThatAnUpdateOfTheStoreMakesInvalidIsRejected) {
  Begin(Policy::FailStatic().Validate([](const MirrorSnapshot&, const MirrorSnapshot& after) {
    const bool both = after.Find("/a/x").has_value() && after.Find("/a/y").has_value();
    return both ? absl::InvalidArgumentError("x excludes y") : absl::OkStatus();
  }));
  Offer({{"/a/x", "1"}});
  Commit({{"/a/y", "1"}}, absl::Seconds(10));
  EXPECT_EQ(ReportedTrial().state(), TrialState::REJECTED);
  EXPECT_TRUE(ServesNewest());
}

TEST_F(MirrorTrial, ALiveValueGoesBackEvenIfOnlyTheTrialHadItsKey) {
  Begin();
  const auto parse = [](std::string_view text) -> absl::StatusOr<internal::AnyValue> {
    return internal::AnyValue(std::make_shared<std::string>(text));
  };
  std::vector<std::shared_ptr<internal::LiveCore>> live_values;
  for (const char* key : {"/a/k", "/a/other"}) {
    live_values.push_back(OnAnotherThread([&] { return mirror().OpenLive(key, parse); }).value());
  }
  Commit({{"/a/other", ""}});
  Offer({{"/a/k", "new"}, {"/a/other", "new"}});
  for (const char* value : {"new", "old"}) {
    for (const auto& live : live_values) {
      EXPECT_EQ(*std::static_pointer_cast<const std::string>(live->Current()), value);
    }
    EndRollout();
  }
}

TEST_F(MirrorTrial, GuardsCheckTheStartOfATrialButNotItsEnd) {
  Begin();
  Offer(Keys(0, 5000, ValueOfSize(100)));
  EXPECT_THAT(ReportedTrial().why(), HasSubstr("propose it again with --accept"));
  EndRollout();
  Offer(Keys(0, 5000, ValueOfSize(100)), /*accept=*/true);
  EXPECT_EQ(mirror().status().records, 5002);
  scheduler_->Advance(kPastProbation);
  EndRollout();
  EXPECT_TRUE(ServesNewest());
}

TEST_F(MirrorTrial, ATrialEndsWithinAMinuteIfNoMemberCanRenewIt) {
  Begin();
  for (const bool reachable : {true, false}) {
    member_is_stale_ = false;
    Offer({{"/a/k", "new"}});
    member_is_stale_ = true;
    if (!reachable) {
      RefuseAll();
      FailWatch(line(), absl::UnavailableError("gone"));
    }
    scheduler_->Advance(absl::Seconds(50));
    EXPECT_EQ(Value("/a/k"), "new") << "an election does not end it";
    scheduler_->Advance(absl::Seconds(11));
    EXPECT_EQ(Value("/a/k"), "old");
  }
}

TEST_F(MirrorTrial, APushToOneOfItsKeysEndsATrialAtOnce) {
  Begin();
  Offer({{"/a/k", "new"}, {"/a/other", "new"}});
  Commit({{"/a/k", "pushed"}}, absl::ZeroDuration());
  EXPECT_TRUE(ServesNewest());
  scheduler_->Advance(absl::Seconds(10));
  EXPECT_TRUE(ServesNewest()) << "although the member still offers it";
}

TEST_F(MirrorTrial, ATrialSurvivesAFullSyncButNotARestoreOfTheStore) {
  Begin();
  Offer({{"/a/more", "new"}});
  for (const bool restored : {false, true}) {
    ++revision_;
    if (restored) {
      ++incarnation_;
      offer_.Clear();
    }
    FailWatch(line(), absl::UnavailableError("gone"));
    scheduler_->Advance(absl::Seconds(3));
    EXPECT_EQ(Value("/a/more"), restored ? "none" : "new");
  }
}

TEST_F(MirrorTrial, TheChangeNeverReachesTheDisk) {
  EnableDiskCache();
  Begin();
  Offer({{"/a/k", "proposed"}});
  Commit({{"/a/other", "changed meanwhile"}}, kPastProbation);
  OnAnotherThread([this] { set_->WriteCopies(); });
  std::string on_disk;
  for (const auto& file : std::filesystem::directory_iterator(dir_)) {
    std::ifstream in(file.path());
    on_disk.append(std::istreambuf_iterator<char>(in), {});
  }
  EXPECT_NE(on_disk.find("changed meanwhile"), std::string::npos);
  EXPECT_EQ(on_disk.find("proposed"), std::string::npos);
}

TEST_F(MirrorTrial, ASuccessorReportsACrashAndTriesTheChangeOnceMore) {
  EnableDiskCache();
  Begin();
  Offer({{"/a/k", "new"}});
  const uint64_t predecessor = last_check_in_.mirrors(0).id();
  CrashAndRestart();
  ASSERT_EQ(last_check_in_.mirrors(0).trials_size(), 2);
  EXPECT_EQ(last_check_in_.mirrors(0).trials(1).state(), TrialState::CRASHED);
  EXPECT_EQ(last_check_in_.mirrors(0).trials(1).predecessor(), predecessor);
  EXPECT_EQ(Value("/a/k"), "new");
  CrashAndRestart();
  EXPECT_EQ(ReportedTrial().state(), TrialState::CRASHED);
  EXPECT_TRUE(ServesNewest());
}

TEST_F(MirrorTrial, AMirrorReportsAShortQuarantineAndTriesTheChangeAfterwards) {
  keeps_revisions_ = true;
  EnableDiskCache();
  Begin();
  Commit({{"/a/other", "in probation"}});
  CrashAndRestart();
  Offer({{"/a/k", "new"}});
  EXPECT_EQ(Value("/a/k"), "old");
  EXPECT_TRUE(ReportedTrial().was_broken());
  EXPECT_TRUE(last_check_in_.mirrors(0).rejection().is_short());
  scheduler_->Advance(absl::Minutes(1));
  EXPECT_EQ(Value("/a/k"), "new");
}

TEST_F(MirrorTrial, ACrashOnTrialDoesNotLengthenTheQuarantineOfStoredChanges) {
  keeps_revisions_ = true;
  EnableDiskCache();
  Begin();
  Commit({{"/a/other", "in probation"}});
  CrashAndRestart();
  for (int rollout = 1; rollout <= 4; ++rollout) {
    scheduler_->Advance(absl::Minutes(1));
    ASSERT_EQ(Value("/a/other"), "in probation") << rollout;
    Offer({{"/a/k", "deadly"}});
    ASSERT_EQ(Value("/a/k"), "deadly") << rollout;
    CrashAndRestart();
    EndRollout();
    EXPECT_EQ(Value("/a/other"), "old") << rollout;
  }
}

TEST_F(MirrorTrial, AProposalForAHeldKeyLiftsTheQuarantineOnlyDuringItsTrial) {
  keeps_revisions_ = true;
  EnableDiskCache();
  Begin();
  Commit({{"/a/k", "deadly"}, {"/a/other", "harmless"}});
  CrashAndRestart();
  Offer({{"/a/k", "the fix"}});
  EXPECT_EQ(Value("/a/k") + ", " + Value("/a/other"), "the fix, harmless");
  EndRollout();
  EXPECT_EQ(Value("/a/k") + ", " + Value("/a/other"), "old, old");
}

TEST_F(MirrorTrial, AFixIsServedOverTheOldDataAndWithdrawnWithTheRejectedUpdates) {
  EnableDiskCache();
  Begin(RejectingBad());
  Commit({{"/a/k", "bad"}, {"/a/other", "held"}});
  Offer({{"/a/k", "harmful"}});
  EXPECT_EQ(Value("/a/other"), "held");
  EXPECT_TRUE(mirror().Get("/a/other")->fresh.trial());
  mirror().MarkBad("errors rose");
  scheduler_->Advance(absl::Seconds(15));
  EXPECT_EQ(ReportedTrial().state(), TrialState::BAD);
  EXPECT_FALSE(ReportedTrial().was_broken());
  EXPECT_EQ(Value("/a/other"), "old");
  Offer({{"/a/k", "fix"}});
  Commit({{"/a/k", "fix"}});
  EndRollout();
  EXPECT_TRUE(ServesNewest());
  EXPECT_THAT(seen_, ElementsAre("old", "harmful", "old", "fix"));
}

TEST_F(MirrorTrial, OnlyTheThirdTimeoutRejectsAChange) {
  int timeouts = 0;
  Begin(Policy::FailStatic().Validate([&timeouts](const auto&, const auto&) {
    return timeouts-- > 0 ? absl::DeadlineExceededError("slow") : absl::OkStatus();
  }));
  for (const int count : {2, 3}) {
    timeouts = count;
    Offer({{"/a/k", "new"}});
    scheduler_->Advance(kCheckedIn);
    EXPECT_EQ(ReportedTrial().state(), count == 2 ? TrialState::SERVING : TrialState::REJECTED);
    EndRollout();
  }
}

TEST_F(MirrorTrial, ALiveValueCountsWhenItIsReadAndMustNotBeDeleted) {
  GuardedTest::Begin();
  const auto parse = [](std::string_view) -> absl::StatusOr<internal::AnyValue> {
    return internal::AnyValue(std::make_shared<int>());
  };
  const auto live = OnAnotherThread([&] { return mirror().OpenLive("/a/k", parse); }).value();
  live->Current();
  Offer({{"/a/k", "new"}});
  EXPECT_EQ(ReportedTrial().unused_keys(), 1U);
  live->Current();
  scheduler_->Advance(kCheckedIn);
  EXPECT_EQ(ReportedTrial().unused_keys(), 0U);
  EndRollout();
  Offer({{"/a/k", ""}});
  EXPECT_THAT(ReportedTrial().why(), HasSubstr("needs as a live value"));
}

TEST_F(MirrorTrial, ALiveValueWithADefaultMayBeDeletedAndOutlastsNoTrial) {
  Begin();
  const auto open = [&](const char* key) {
    const auto parse = [](std::string_view text) -> absl::StatusOr<internal::AnyValue> {
      return internal::AnyValue(std::make_shared<std::string>(text));
    };
    const auto fallback = std::make_shared<std::string>("default");
    return OnAnotherThread([&] { return mirror().OpenLive(key, parse, fallback); }).value();
  };
  const auto text_of = [](const std::shared_ptr<internal::LiveCore>& live) {
    return *std::static_pointer_cast<const std::string>(live->Current());
  };
  const auto deleted = open("/a/k");
  const auto early = open("/a/added");
  Offer({{"/a/added", "new"}, {"/a/k", ""}});
  const auto late = open("/a/added");
  const auto opened_without_key = open("/a/k");
  EXPECT_EQ(text_of(deleted) + text_of(opened_without_key), "defaultdefault");
  EXPECT_EQ(Value("/a/k"), "none");
  EXPECT_EQ(text_of(early) + text_of(late), "newnew");
  EndRollout();
  EXPECT_EQ(text_of(early) + text_of(late), "defaultdefault");
  EXPECT_EQ(text_of(deleted) + text_of(opened_without_key), "oldold");
}

TEST_F(MirrorTrial, ItReportsWhichKeysTheServiceHasNotUsed) {
  GuardedTest::Begin();
  Offer({{"/a/k", "new"}, {"/a/other", "new"}});
  EXPECT_EQ(ReportedTrial().unused_keys(), 2U);
  EXPECT_TRUE(last_check_in_.mirrors(0).is_idle());
  Value("/a/k");
  scheduler_->Advance(absl::Seconds(6));
  EXPECT_EQ(ReportedTrial().unused_keys(), 1U);
  EXPECT_TRUE(ReportedTrial().has_used_ms());
  ASSERT_TRUE(mirror().Scan("/a/o").ok());
  scheduler_->Advance(absl::Seconds(6));
  EXPECT_EQ(ReportedTrial().unused_keys(), 0U);
  EXPECT_LE(ReportedTrial().used_ms(), 6000U);
}

TEST_F(MirrorTrial, ACallbackUsesAChangeUnlessItsProcessOnlySupervises) {
  GuardedTest::Begin();
  mirror().OnChange([](const MirrorSnapshot&, const MirrorSnapshot&) {});
  Offer({{"/a/k", "new"}});
  scheduler_->Advance(absl::Seconds(6));
  EXPECT_FALSE(last_check_in_.mirrors(0).is_idle());
  EXPECT_TRUE(ReportedTrial().has_used_ms());
  EndRollout();
  mirror().MarkSupervisor();
  Offer({{"/a/k", "newer"}});
  EXPECT_EQ(Value("/a/k"), "newer");
  scheduler_->Advance(absl::Seconds(6));
  EXPECT_TRUE(last_check_in_.mirrors(0).is_idle());
  EXPECT_FALSE(ReportedTrial().has_used_ms());
}

TEST_F(MirrorTrial, AHungServiceReportsOnlyItsHangAndAccruesNoTrialTime) {
  Begin();
  mirror().Heartbeat(absl::Seconds(20));
  Offer({{"/a/k", "new"}});
  scheduler_->Advance(absl::Seconds(20));
  EXPECT_EQ(ReportedTrial().served_ms(), 0U);
  const auto before = check_ins_;
  scheduler_->Advance(absl::Seconds(20));
  EXPECT_EQ(check_ins_, before);
  EXPECT_EQ(hanging_, 1);
  mirror().Heartbeat(absl::Seconds(20));
  scheduler_->Advance(kCheckedIn);
  EXPECT_GT(ReportedTrial().served_ms(), 0U);
}

TEST_F(MirrorTrial, AFailureThatBeginsJustAfterAWithdrawalIsReportedIfItLasts) {
  Begin();
  mirror().ReportHealth(absl::OkStatus());
  Offer({{"/a/k", "halted"}});
  EndRollout();
  rollouts_ = 1;
  Commit({{"/a/k", "bad"}});
  mirror().ReportHealth(absl::UnknownError("the callback has failed"));
  scheduler_->Advance(kCheckedIn);
  EXPECT_EQ(last_check_in_.mirrors(0).bad_revision(), 0);
  scheduler_->Advance(absl::Seconds(10));
  EXPECT_EQ(last_check_in_.mirrors(0).bad_revision(), revision_);
}

TEST_F(MirrorTrial, AHangOnTrialIsNotBlamedOnDataInProbation) {
  EnableDiskCache();
  Begin();
  Commit({{"/a/other", "harmless"}});
  mirror().Heartbeat(absl::Seconds(10));
  Offer({{"/a/k", "new"}});
  scheduler_->Advance(absl::Seconds(20));
  EndRollout();
  CrashAndRestart();
  EXPECT_TRUE(ServesNewest());
}

TEST_F(MirrorTrial, DataThatIsCachedDuringAHangIsNotBlamedForIt) {
  EnableDiskCache();
  Begin();
  mirror().Heartbeat(absl::Seconds(10));
  scheduler_->Advance(absl::Seconds(20));
  Commit({{"/a/other", "later"}});
  CrashAndRestart();
  EXPECT_TRUE(ServesNewest());
}

TEST_F(MirrorTrial, AServiceThatWasFailingBlamesNoChangeAndCountsOnlyIfItRecovers) {
  Begin();
  mirror().ReportHealth(absl::UnknownError("the program is not running"));
  Offer({{"/a/k", "new"}});
  mirror().ReportHealth(absl::UnknownError("the program is not running"));
  scheduler_->Advance(absl::Seconds(10));
  EXPECT_LT(ReportedTrial().served_ms(), 500U);
  EXPECT_EQ(last_check_in_.mirrors(0).bad_revision(), 0);
  scheduler_->Advance(absl::Seconds(15));
  EXPECT_TRUE(ReportedTrial().was_broken());
  EXPECT_TRUE(ServesNewest());
  Offer({{"/a/k", "the cure"}});
  mirror().ReportHealth(absl::OkStatus());
  scheduler_->Advance(absl::Seconds(30));
  EXPECT_GT(ReportedTrial().served_ms(), 20'000U);
}

// An agent cancels its watches at every start at which it finds the record of a crash during a
// trial, so that record must not outlive the rollout.
TEST_F(MirrorTrial, WithoutProbationTheCrashRecordEndsWithTheRollout) {
  EnableDiskCache();
  Begin(Policy::FailStatic().Probation(absl::ZeroDuration()));
  Offer({{"/a/k", "new"}});
  CrashAndRestart();
  EXPECT_TRUE(mirror().follows_crashed_trial());
  EndRollout();
  Restart();
  EXPECT_FALSE(mirror().follows_crashed_trial());
}

TEST_F(MirrorTrial, ACleanStopIsReportedAndIsNotACrash) {
  EnableDiskCache();
  Begin();
  Offer({{"/a/k", "new"}});
  Close();
  EXPECT_TRUE(last_check_in_.leaving());
  offer_.Clear();
  GuardedTest::Begin();
  EXPECT_EQ(last_check_in_.mirrors(0).trials_size(), 0);
}

TEST_F(MirrorTrial, AnUpdateThatIsValidOnlyWithTheTrialIsRejected) {
  Begin(Policy::FailStatic().Validate([](const MirrorSnapshot&, const MirrorSnapshot& after) {
    const bool fits = after.Find("/a/other")->value != "new" || after.Find("/a/k")->value == "new";
    return fits ? absl::OkStatus() : absl::InvalidArgumentError("it needs the new k");
  }));
  Offer({{"/a/k", "new"}});
  Commit({{"/a/other", "harmless"}});
  EXPECT_EQ(Value("/a/k") + " " + Value("/a/other"), "new harmless");
  Commit({{"/a/other", "new"}});
  EndRollout();
  EXPECT_EQ(Value("/a/k") + " " + Value("/a/other"), "old harmless");
  EXPECT_THAT(seen_, ElementsAre("old", "new", "old", "new", "old")) << "it is then tried as a fix";
}

TEST_F(MirrorTrial, MarkBadDropsTheTrial) {
  Begin();
  Offer({{"/a/k", "new"}});
  for (int failures = 0; failures < 3; ++failures) mirror().MarkBad("errors rose");
  scheduler_->Advance(kCheckedIn);
  EXPECT_EQ(last_check_in_.mirrors(0).bad_revision(), 0) << "the committed data is not to blame";
  EXPECT_EQ(ReportedTrial().state(), TrialState::BAD);
  EXPECT_EQ(ReportedTrial().why(), "errors rose");
  EXPECT_THAT(seen_, ElementsAre("old", "new", "old"));
}

TEST_F(MirrorTrial, MarkBadOfCommittedDataOnlyObjects) {
  Begin();
  rollouts_ = 1;
  Commit({{"/a/k", "harmful"}}, absl::Seconds(20));
  for (int failures = 0; failures < 3; ++failures) mirror().MarkBad("errors rose");
  scheduler_->Advance(kCheckedIn);
  EXPECT_EQ(last_check_in_.mirrors(0).bad_revision(), revision_);
  EXPECT_TRUE(ServesNewest());
}

TEST_F(MirrorTrial, CredentialsAreNeverTriedAndNeverGoBack) {
  Begin(Policy::FailClosedAfter(absl::Minutes(5)));
  Offer({{"/a/k", "new"}});
  EXPECT_THAT(last_check_in_.mirrors(0).unable(), HasSubstr("credentials"));
  Commit({{"/a/k", "revoked"}});
  mirror().MarkBad("by mistake");
  scheduler_->Advance(kCheckedIn);
  EXPECT_THAT(seen_, ElementsAre("old", "revoked"));
}

TEST_F(MirrorTrial, APolicyCanTurnTrialsOff) {
  Begin(Policy::FailStatic().NoTrials());
  Offer({{"/a/k", "new"}});
  EXPECT_THAT(last_check_in_.mirrors(0).unable(), HasSubstr("turn trials off"));
  EXPECT_TRUE(ServesNewest());
}

TEST_F(MirrorTrial, WhateverHappensItEndsUpWithTheDataOfTheStore) {
  EnableDiskCache();
  Begin(RejectingBad().HoldIfDeletes(1));
  base::Rng rng(1);
  for (int round = 0; round < 300; ++round) {
    const std::string value = "v" + std::to_string(round);
    const Records change = {{"/a/k", rng.OneIn(5) ? "bad" : value},
                            {"/a/x", store_.contains("/a/x") ? "" : value}};
    Offer(change);
    if (rng.OneIn(2)) Commit({{"/a/other", value}}, absl::Seconds(rng.Below(90)));
    if (rng.OneIn(5)) Commit({{"/a/k", "pushed " + value}}, absl::Seconds(rng.Below(2)));
    if (rng.OneIn(5)) FailWatch(line(), absl::UnavailableError("gone"));
    scheduler_->Advance(absl::Seconds(3));
    if (change[0].second != "bad" && rng.OneIn(2)) Commit(change, absl::Seconds(rng.Below(2)));
    EndRollout();
    ASSERT_TRUE(ServesNewest()) << round;
    ASSERT_FALSE(mirror().fresh().trial()) << round;
  }
  EXPECT_THAT(seen_, ::testing::Not(::testing::Contains("bad")));
}

}  // namespace
}  // namespace holdfast::test
