// Tests which failures revert a committed change during its watch time (Rollout D5).
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <iterator>
#include <string>

#include "tests/server/rollouts/fleet_world.h"

namespace holdfast::server::testing {
namespace {

using ::testing::HasSubstr;
using v1::Rollout;

class WatchedRollout : public ::testing::Test {
 protected:
  void SetUp() override {
    world_.Add(200);
    world_.RunWhile(Rollout::TRYING);
    world_.AdvanceTime(absl::Seconds(10));
    ASSERT_EQ(world_.state(), Rollout::WATCHING);
  }
  void Kill(int count) {
    for (FleetProcess& process : world_.processes) {
      if (process.alive && count-- > 0) process.alive = false;
    }
  }
  Rollout::State End() {
    world_.RunWhile(Rollout::WATCHING);
    return world_.state();
  }

  FleetWorld world_{1, "step_ms: 1000"};
};

TEST_F(WatchedRollout, ARejectionOfTheCommitRevertsIt) {
  v1::MirrorCheckIn& report = world_.processes.front().report;
  report.mutable_rejection()->set_first_revision(FleetWorld::kCommittedAt);
  report.mutable_rejection()->set_why("unknown field");
  EXPECT_EQ(End(), Rollout::REVERTED);
  EXPECT_THAT(world_.rollout().outcome(), HasSubstr("rejected it: unknown field"));
  EXPECT_EQ(world_.fault, ChangeFault::kSuspected) << "the check itself may have been broken";
}

TEST_F(WatchedRollout, ARejectionByANewProcessWithCachedDataMayBeRepeated) {
  world_.Add(1, {.started_at = world_.now()});
  v1::MirrorCheckIn& report = world_.processes.back().report;
  report.set_is_broken(true);
  report.mutable_rejection()->set_first_revision(FleetWorld::kCommittedAt);
  EXPECT_EQ(End(), Rollout::REVERTED);
  EXPECT_EQ(world_.fault, ChangeFault::kSuspected);
}

TEST_F(WatchedRollout, ASecondRejectionOfTheSameCommitIsRemembered) {
  world_.MarkSuspected();
  world_.processes.front().report.mutable_rejection()->set_first_revision(FleetWorld::kCommittedAt);
  EXPECT_EQ(End(), Rollout::REVERTED);
  EXPECT_EQ(world_.fault, ChangeFault::kFailed);
}

TEST_F(WatchedRollout, FailuresFromBeforeTheCommitDoNotRevertIt) {
  world_.processes.front().report.mutable_rejection()->set_first_revision(FleetWorld::kRollout + 1);
  world_.processes.back().report.set_bad_revision(FleetWorld::kCommittedAt - 1);
  EXPECT_EQ(End(), Rollout::COMMITTED);
}

TEST_F(WatchedRollout, MarkBadRevertsIt) {
  world_.processes.front().report.set_bad_revision(FleetWorld::kCommittedAt);
  EXPECT_EQ(End(), Rollout::REVERTED);
}

TEST_F(WatchedRollout, OneMoreThanOnePercentMayVanish) {
  Kill(3);
  world_.AdvanceTime(absl::Minutes(1));
  EXPECT_EQ(world_.state(), Rollout::WATCHING);
  Kill(1);
  EXPECT_EQ(End(), Rollout::REVERTED);
}

TEST_F(WatchedRollout, MirrorsThatVanishWithTheirMemberDoNotRevertIt) {
  world_.member_is_up.at(1) = false;
  EXPECT_EQ(End(), Rollout::COMMITTED);
}

TEST_F(WatchedRollout, TheDecisionAndItsTimingSurviveLeaderChanges) {
  world_.AdvanceTime(absl::Minutes(4));
  world_.ChangeLeader();
  world_.AdvanceTime(absl::Seconds(40));
  Kill(5);
  world_.AdvanceTime(absl::Seconds(9));
  world_.ChangeLeader();
  EXPECT_LT(world_.RunWhile(Rollout::WATCHING), absl::Seconds(17));
  EXPECT_EQ(world_.state(), Rollout::REVERTED);
}

TEST_F(WatchedRollout, TheServicesBehindAnAgentThatStopsAreOneLoss) {
  for (auto process = world_.processes.begin(); process != std::next(world_.processes.begin(), 10);
       ++process) {
    process->agent = 1;
  }
  world_.AdvanceTime(absl::Seconds(10));
  Kill(10);
  EXPECT_EQ(End(), Rollout::COMMITTED);
}

// Replaces all processes by ones of this service that crash after three seconds, again and again.
void BeginCrashLoop(const std::string& service, FleetWorld* world) {
  FleetProcess process = {.name = service,
                          .started_at = world->now(),
                          .lifetime = absl::Seconds(3),
                          .fails_at_end = true};
  process.report.set_first_revision(FleetWorld::kCommittedAt);
  world->processes.clear();
  world->Add(2, process);
}

TEST_F(WatchedRollout, ACrashLoopThatBeginsWhileTheMembersRestartRevertsIt) {
  BeginCrashLoop("service", &world_);
  world_.RestartMembers();
  EXPECT_EQ(End(), Rollout::REVERTED);
}

TEST_F(WatchedRollout, TheOutcomeNamesAFailingServiceThatWasNeverSeenToWork) {
  BeginCrashLoop("stranger", &world_);
  world_.RestartMembers();
  EXPECT_EQ(End(), Rollout::COMMITTED);
  EXPECT_THAT(world_.rollout().outcome(), HasSubstr("stranger: it keeps failing"));
}

// Returns a new process of a service that has missed the trial, and has crashed after the commit.
FleetProcess ProxyAfterCrash(uint64_t crash, absl::Duration now) {
  FleetProcess process = QuarantinedProxy(/*is_short=*/crash == 1);
  process.started_at = now;
  process.report.set_first_revision(FleetWorld::kCommittedAt);
  process.report.mutable_rejection()->set_first_revision(FleetWorld::kCommittedAt);
  process.report.mutable_rejection()->set_crash(crash);
  return process;
}

class CrashWithoutTrial : public WatchedRollout {
 protected:
  // Runs the service through its quarantine, which outlasts the watch time.
  void CrashOnce(absl::Duration lifetime, bool fails_at_end) {
    world_.processes.resize(1);
    world_.RestartMembers();  // They forget the other processes.
    world_.proposal_waits = true;
    FleetProcess proxy = ProxyAfterCrash(1, world_.now());
    proxy.lifetime = lifetime;
    proxy.fails_at_end = fails_at_end;
    world_.Add(1, proxy);
    world_.AdvanceTime(absl::Minutes(1));
  }
  void CrashAgain() {
    world_.processes.back().alive = false;
    world_.Add(1, ProxyAfterCrash(2, world_.now()));
  }
};

TEST_F(CrashWithoutTrial, ASecondCrashOfADaemonRevertsTheChange) {
  CrashOnce(absl::InfiniteDuration(), /*fails_at_end=*/false);
  CrashAgain();
  EXPECT_EQ(End(), Rollout::REVERTED);
}

TEST_F(CrashWithoutTrial, ASecondCrashOfRecycledWorkersRevertsTheChange) {
  CrashOnce(absl::Seconds(4), /*fails_at_end=*/false);
  CrashAgain();
  EXPECT_EQ(End(), Rollout::REVERTED);
}

TEST_F(CrashWithoutTrial, AJobThatAlsoFailsInItsQuarantineDoesNotRevertTheChange) {
  CrashOnce(absl::Seconds(4), /*fails_at_end=*/true);
  CrashAgain();
  EXPECT_EQ(End(), Rollout::COMMITTED);
}

TEST_F(CrashWithoutTrial, OneAccidentProlongsTheWatchOnlyUntilTheSecondTry) {
  CrashOnce(absl::InfiniteDuration(), /*fails_at_end=*/false);
  EXPECT_EQ(world_.state(), Rollout::WATCHING);
  EXPECT_LT(world_.RunWhile(Rollout::WATCHING), absl::Seconds(17));
  EXPECT_EQ(world_.state(), Rollout::COMMITTED);
}

TEST_F(WatchedRollout, APauseDoesNotCountAsLostMirrors) {
  world_.Pause(absl::Minutes(1));
  world_.AdvanceTime(absl::Seconds(10));
  world_.member_is_up.at(1) = false;
  world_.AdvanceTime(absl::Minutes(1));
  world_.member_is_up.at(1) = true;
  EXPECT_EQ(End(), Rollout::COMMITTED);
}

TEST_F(WatchedRollout, JobsThatFailDoNotRevertIt) {
  FleetProcess job = {.started_at = world_.now()};
  job.report.set_first_revision(FleetWorld::kCommittedAt);
  FleetProcess bystander;
  bystander.report.set_opts_out(true);
  world_.Add(10, job);
  world_.Add(10, bystander);
  world_.AdvanceTime(absl::Seconds(5));
  for (auto process = world_.processes.rbegin();
       process != std::next(world_.processes.rbegin(), 20); ++process)
    process->alive = false;
  EXPECT_EQ(End(), Rollout::COMMITTED);
}

TEST_F(WatchedRollout, ANewProcessThatCannotStartRevertsIt) {
  world_.Add(1);
  v1::MirrorCheckIn& report = world_.processes.back().report;
  report.set_revision(0);
  report.mutable_rejection()->set_first_revision(FleetWorld::kCommittedAt + 5);
  EXPECT_EQ(End(), Rollout::REVERTED);
}

TEST_F(WatchedRollout, OnlyAProgramThatHasHadTheEarlierDataObjects) {
  for (const int64_t cached : {int64_t{0}, FleetWorld::kRollout}) {
    FleetWorld world(1, "");
    world.Add(2);
    world.RunWhile(Rollout::TRYING);
    world.Add(1, {.name = "experiment", .started_at = world.now()});
    v1::MirrorCheckIn& report = world.processes.back().report;
    report.set_first_revision(FleetWorld::kCommittedAt);
    report.set_revision(FleetWorld::kCommittedAt);
    report.set_bad_revision(FleetWorld::kCommittedAt);
    report.set_cached_revision(cached);
    world.RunWhile(Rollout::WATCHING);
    EXPECT_EQ(world.state(), cached == 0 ? Rollout::COMMITTED : Rollout::REVERTED);
    EXPECT_THAT(world.rollout().outcome(), HasSubstr("experiment at 192.0.2.1 marked it bad"));
  }
}

TEST_F(WatchedRollout, TheOutcomeCountsFailedStartsBesideProcessesThatWork) {
  FleetProcess next = {.started_at = world_.now()};
  next.report.set_first_revision(FleetWorld::kCommittedAt);
  world_.Add(3, next);
  world_.AdvanceTime(absl::Seconds(2));
  for (FleetProcess& process : world_.processes) process.alive = !process.started_at.has_value();
  EXPECT_EQ(End(), Rollout::COMMITTED);
  EXPECT_THAT(world_.rollout().outcome(), HasSubstr("3 failed starts"));
}

TEST_F(WatchedRollout, AWaitingProposalShortensTheWatch) {
  world_.proposal_waits = true;
  EXPECT_LT(world_.RunWhile(Rollout::WATCHING), absl::Seconds(21));
  EXPECT_EQ(world_.state(), Rollout::COMMITTED);
}

}  // namespace
}  // namespace holdfast::server::testing
