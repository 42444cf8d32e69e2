// Tests the steps of a rollout and the conditions for each, in virtual time.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <iterator>
#include <set>
#include <vector>

#include "tests/server/rollouts/fleet_world.h"

namespace holdfast::server::testing {
namespace {

using ::testing::HasSubstr;
using ProcessReaction = FleetProcess::Reaction;
using v1::Rollout;

constexpr uint64_t kFleetSeeds = 10;

TEST(RolloutController, AGoodChangeGoesToOneThenOnePercentThenTenPercent) {
  FleetWorld world(1, "");
  world.Add(1000);
  for (const int exposed : {1, 10, 100}) {
    world.AdvanceTime(absl::Seconds(30));
    EXPECT_EQ(world.Exposed(), exposed);
    EXPECT_EQ(world.progress().serving(), exposed);
    EXPECT_EQ(world.progress().mirrors(), 1000);
    world.AdvanceTime(absl::Seconds(30));
  }
  EXPECT_EQ(world.state(), Rollout::TRYING) << "each step lasts a full minute";
  EXPECT_LT(world.RunWhile(Rollout::TRYING), absl::Seconds(30));
  EXPECT_EQ(world.state(), Rollout::WATCHING);
  EXPECT_EQ(world.Exposed(), 100);
  EXPECT_EQ(absl::Trunc(world.RunWhile(Rollout::WATCHING), absl::Seconds(1)), absl::Minutes(5));
  EXPECT_EQ(world.state(), Rollout::COMMITTED);
}

TEST(RolloutController, AStepThatAddsNoMirrorTakesNoTime) {
  FleetWorld world(1, "");
  world.Add(5);
  EXPECT_LT(world.RunWhile(Rollout::TRYING), absl::Seconds(70));
  EXPECT_EQ(world.state(), Rollout::WATCHING);
  EXPECT_EQ(world.Exposed(), 1);
}

TEST(RolloutController, ARejectionHaltsWithinFiveSecondsAndNamesItsReason) {
  for (uint64_t seed = 0; seed < kFleetSeeds; ++seed) {
    FleetWorld world(seed, "");
    world.Add(200, {.reaction = ProcessReaction::kRejects});
    EXPECT_LT(world.RunWhile(Rollout::TRYING), absl::Seconds(5)) << seed;
    EXPECT_EQ(world.rollout().outcome(), "service at 192.0.2.1 rejected it: too many features");
    EXPECT_EQ(world.Exposed(), 1) << seed;
    EXPECT_EQ(world.fault, ChangeFault::kNone) << "a rejection may be repeated";
  }
}

TEST(RolloutController, AChangeThatKillsSilentlyReachesTwoProcesses) {
  for (uint64_t seed = 0; seed < kFleetSeeds; ++seed) {
    for (const int seconds : {0, 20, 59}) {
      FleetWorld world(seed, "");
      world.Add(200, {.reaction = ProcessReaction::kDies, .dies_after = absl::Seconds(seconds)});
      world.RunWhile(Rollout::TRYING);
      EXPECT_THAT(world.rollout().outcome(), HasSubstr("2 mirrors went silent")) << seed;
      EXPECT_EQ(world.Exposed(), 2) << seed;
    }
  }
}

TEST(RolloutController, RestartsOfAllMembersDoNotLetAChangeKillAThirdProcess) {
  for (int first = 1; first < 40; first += 2) {
    for (const int second : {3, 18, 25}) {
      FleetWorld world(first, "");
      world.Add(20, {.reaction = ProcessReaction::kDies});
      for (const int seconds : {first, second}) {
        world.AdvanceTime(absl::Seconds(seconds));
        world.RestartMembers();
      }
      world.RunWhile(Rollout::TRYING);
      EXPECT_EQ(world.Exposed(), 2) << first << " " << second;
      EXPECT_EQ(world.fault, ChangeFault::kFailed);
    }
  }
}

TEST(RolloutController, CrashesInARowStayTwoAccidentsAfterARestartOfAllMembers) {
  for (uint64_t seed = 0; seed < kFleetSeeds; ++seed) {
    FleetWorld world(seed, "");
    world.Add(1, {.reaction = ProcessReaction::kDiesAndRestarts,
                  .cache = 1,
                  .dies_after = absl::Seconds(1)});
    while (world.Exposed() < 2) world.Tick();
    world.RestartMembers(/*election_time=*/absl::Seconds(10));
    world.RunWhile(Rollout::TRYING);
    EXPECT_EQ(world.Exposed(), 2) << seed;
    EXPECT_EQ(world.fault, ChangeFault::kFailed) << seed;
  }
}

TEST(RolloutController, WorkersThatAreKilledTogetherAreOneAccidentForAnyLeader) {
  for (uint64_t seed = 0; seed < kFleetSeeds; ++seed) {
    FleetWorld world(seed, "steps: '2'");
    world.Add(3, {.cache = 1});
    world.AdvanceTime(absl::Seconds(20));
    std::vector<FleetProcess*> chosen;
    for (FleetProcess& process : world.processes) {
      if (process.got_change) chosen.push_back(&process);
    }
    ASSERT_EQ(chosen.size(), 2U);
    world.Restart(chosen);
    world.AdvanceTime(absl::Seconds(seed));
    world.ChangeLeader();
    world.RunWhile(Rollout::TRYING);
    EXPECT_EQ(world.state(), Rollout::WATCHING) << seed << ": " << world.rollout().outcome();
  }
}

TEST(RolloutController, AMirrorThatIsLostTogetherWithItsMemberCounts) {
  FleetWorld world(1, "");
  world.Add(30, {.reaction = ProcessReaction::kDies, .dies_after = absl::Seconds(1)});
  while (world.Exposed() == 0) world.Tick();
  world.member_is_up.at(world.FirstExposed().member) = false;
  world.FirstExposed().alive = false;
  world.RunWhile(Rollout::TRYING);
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("2 mirrors went silent"));
  EXPECT_EQ(world.Exposed(), 2);
}

TEST(RolloutController, AReportedCrashIsNotTakenForALostFarewell) {
  FleetWorld world(1, "steps: '2'");
  world.Add(2);
  world.AdvanceTime(absl::Seconds(20));
  world.RestartMembers(/*election_time=*/absl::Seconds(10));
  FleetProcess& second = world.processes.back();
  world.Restart({&world.processes.front()});
  world.Restart({&second});
  world.RunWhile(Rollout::TRYING);
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("2 mirrors failed"));
}

TEST(RolloutController, ARestartOfAllMembersDoesNotHideAServiceThatTheChangeHasKilled) {
  FleetWorld world(1, "");
  world.Add(3, {.name = "agent"});
  world.Add(1, {.reaction = ProcessReaction::kDies, .name = "proxy"});
  while (world.Count(&FleetProcess::crashed) == 0) world.Tick();
  world.RestartMembers();
  world.RunWhile(Rollout::TRYING);
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("1 mirror went silent"));
}

TEST(RolloutController, ChosenMirrorsThatNoMemberHearsAgainAreLost) {
  for (const bool do_return : {false, true}) {
    FleetWorld world(1, "steps: '50'");
    world.Add(100);
    world.AdvanceTime(absl::Seconds(10));
    for (FleetProcess& process : world.processes) process.alive = !process.got_change;
    world.RestartMembers();
    world.AdvanceTime(absl::Seconds(30));
    for (FleetProcess& process : world.processes) process.alive |= do_return;
    world.RunWhile(Rollout::TRYING);
    EXPECT_EQ(world.state(), do_return ? Rollout::WATCHING : Rollout::HALTED);
    EXPECT_EQ(world.Exposed(), 50);
  }
}

TEST(RolloutController, AFarewellStillCountsAfterARestartOfAllMembers) {
  FleetWorld world(1, "steps: '2'");
  world.MarkSuspected();
  world.Add(5);
  world.AdvanceTime(absl::Seconds(10));
  world.Leave(&world.FirstExposed());
  world.Tick();
  world.RestartMembers();
  world.RunWhile(Rollout::TRYING);
  EXPECT_EQ(world.state(), Rollout::WATCHING) << world.rollout().outcome();
}

TEST(RolloutController, RestartedProcessesReportCrashesBeforeAnyTimeout) {
  FleetWorld world(1, "");
  world.Add(200, {.reaction = ProcessReaction::kDiesAndRestarts});
  EXPECT_LT(world.RunWhile(Rollout::TRYING), absl::Seconds(10));
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("crashed while it had the change"));
  EXPECT_EQ(world.Count(&FleetProcess::crashed), 2);
  EXPECT_EQ(world.fault, ChangeFault::kFailed);
}

TEST(RolloutController, TheOnlyMirrorDyingHaltsIt) {
  FleetWorld world(1, "");
  world.Add(1, {.reaction = ProcessReaction::kDies});
  EXPECT_LT(world.RunWhile(Rollout::TRYING), absl::Seconds(185));
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("1 mirror went silent"));
  EXPECT_EQ(world.fault, ChangeFault::kSuspected) << "it may have been an accident";
}

TEST(RolloutController, ASecondLossIsRememberedHoweverLateInTheStepItComes) {
  for (int delay = 40; delay < 80; delay += 3) {
    FleetWorld world(1, "step_ms: 5000 give_up_ms: 50000");
    for (const int seconds : {45, 30 + delay}) {
      world.AdvanceTime(absl::Seconds(seconds));
      if (world.state() == Rollout::TRYING) world.Add(1, {.reaction = ProcessReaction::kDies});
    }
    world.RunWhile(Rollout::TRYING);
    EXPECT_EQ(world.fault, world.Exposed() == 2 ? ChangeFault::kFailed : ChangeFault::kSuspected)
        << delay;
  }
}

TEST(RolloutController, ADaemonThatIsChosenWhileItRestartsIsNotTakenForAJob) {
  FleetWorld world(1, "");
  world.Add(1, {.reaction = ProcessReaction::kExits,
                .started_at = absl::ZeroDuration(),
                .dies_after = absl::Milliseconds(600)});
  while (world.state() == Rollout::TRYING) {
    world.Tick();
    if (world.processes.size() > 1) world.processes.back().report.set_is_starting(true);
  }
  EXPECT_EQ(world.Exposed(), 3);
  EXPECT_EQ(world.fault, ChangeFault::kSuspected);
}

TEST(RolloutController, ALostMirrorInTheSecondTrialFailsTheChange) {
  FleetWorld world(1, "");
  world.MarkSuspected();
  world.Add(200, {.reaction = ProcessReaction::kDies});
  world.RunWhile(Rollout::TRYING);
  EXPECT_EQ(world.Exposed(), 1);
  EXPECT_EQ(world.fault, ChangeFault::kFailed);
}

TEST(RolloutController, AShortJobIsNotChosenInAFleetThatHasJustStarted) {
  FleetWorld world(1, "");
  world.Add(3, {.started_at = world.now()});
  world.AdvanceTime(absl::Seconds(1));
  world.Add(1, {.name = "job", .started_at = world.now()});
  world.AdvanceTime(absl::Seconds(5));
  EXPECT_FALSE(world.processes.back().got_change);
  world.processes.back().alive = false;
  world.RunWhile(Rollout::TRYING);
  EXPECT_EQ(world.state(), Rollout::WATCHING) << world.rollout().outcome();
}

TEST(RolloutController, TheOnlyMirrorDyingIsToleratedIfItsMachineReboots) {
  FleetWorld world(1, "");
  world.Add(1);
  world.AdvanceTime(absl::Seconds(30));
  world.FirstExposed().alive = false;
  world.AdvanceTime(absl::Seconds(160));
  world.Add(1);
  world.RunWhile(Rollout::TRYING);
  EXPECT_EQ(world.state(), Rollout::WATCHING) << world.rollout().outcome();
}

TEST(RolloutController, EachServiceTriesItInTheFirstStep) {
  for (const ProcessReaction reaction : {ProcessReaction::kServes, ProcessReaction::kDies}) {
    FleetWorld world(1, "steps: '1'");
    for (int i = 0; i < 50; ++i) world.Add(1, {.name = "agent-" + std::to_string(i)});
    world.Add(50, {.reaction = reaction, .name = "proxy"});
    EXPECT_LT(world.RunWhile(Rollout::TRYING), absl::Seconds(140));
    EXPECT_EQ(world.state(),
              reaction == ProcessReaction::kServes ? Rollout::WATCHING : Rollout::HALTED);
    EXPECT_EQ(reaction == ProcessReaction::kServes ? world.Exposed()
                                                   : world.Count(&FleetProcess::crashed),
              2);
  }
}

TEST(RolloutController, AKindInAShortQuarantineTriesItAfterwardsWhateverTheTimeToGiveUp) {
  for (const ProcessReaction reaction : {ProcessReaction::kServes, ProcessReaction::kRejects}) {
    FleetWorld world(1, "step_ms: 5000 give_up_ms: 10000");
    world.Add(3, QuarantinedProxy(/*is_short=*/true));
    world.Add(1, {.name = "agent"});
    world.AdvanceTime(absl::Minutes(1));
    ASSERT_EQ(world.state(), Rollout::TRYING) << world.rollout().outcome();
    EXPECT_THAT(world.progress().waiting_for(), HasSubstr("the end of a quarantine (proxy at"));
    EXPECT_EQ(world.rollout().chosen_size(), 2);

    for (FleetProcess& process : world.processes) {
      if (process.name != "proxy") continue;
      process.reaction = reaction;
      process.report.Clear();
    }
    world.RunWhile(Rollout::TRYING);
    EXPECT_EQ(world.state(),
              reaction == ProcessReaction::kServes ? Rollout::WATCHING : Rollout::HALTED);
    EXPECT_EQ(world.Exposed(), 2);
  }
}

TEST(RolloutController, AKindInALongQuarantineDoesNotBlockTheOthers) {
  FleetWorld world(1, "step_ms: 5000");
  world.Add(3, QuarantinedProxy(/*is_short=*/false));
  world.Add(1, {.name = "agent"});
  EXPECT_LT(world.RunWhile(Rollout::TRYING), absl::Seconds(15));
  EXPECT_EQ(world.state(), Rollout::WATCHING);
}

TEST(RolloutController, AChangeThatDoesNotFixABrokenServiceReachesTwoOfItsProcesses) {
  FleetWorld world(1, "");
  FleetProcess broken = {.started_at = absl::ZeroDuration()};
  broken.report.set_is_broken(true);
  world.Add(20, broken);
  while (world.state() == Rollout::TRYING) {
    world.AdvanceTime(absl::Seconds(20));
    for (FleetProcess& process : world.processes) {
      if (!std::exchange(process.serving_since, std::nullopt).has_value()) continue;
      v1::MirrorCheckIn::Trial* const failure = process.report.add_trials();
      failure->set_rollout(FleetWorld::kRollout);
      failure->set_state(v1::MirrorCheckIn::Trial::REJECTED);
      failure->set_was_broken(true);
    }
  }
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("it was failing before, and still is"));
  EXPECT_EQ(world.Exposed(), 2);
}

TEST(RolloutController, AShortTimeToGiveUpDoesNotHideTheSecondLoss) {
  FleetWorld world(1, "step_ms: 1000 give_up_ms: 5000");
  world.Add(5, {.reaction = ProcessReaction::kDies});
  world.RunWhile(Rollout::TRYING);
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("2 mirrors went silent"));
  EXPECT_EQ(world.fault, ChangeFault::kFailed);
}

TEST(RolloutController, AKindThatNoStepSelectsTriesItBeforeTheCommit) {
  FleetWorld world(1, "steps: 'tier=test:1'");
  world.Add(5, {.labels = {{"tier", "test"}}});
  world.Add(5, {.reaction = ProcessReaction::kRejects, .name = "proxy"});
  EXPECT_GT(world.RunWhile(Rollout::TRYING), absl::Minutes(1));
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("proxy at 192.0.2.1 rejected it"));
}

TEST(RolloutController, ProcessesWithNamesOfTheirOwnDoNotAllBeginAtOnce) {
  FleetWorld world(1, "steps: '1'");
  for (int i = 0; i < 100; ++i) world.Add(1, {.labels = {{"kind", std::to_string(i)}}});
  world.AdvanceTime(absl::Seconds(30));
  EXPECT_EQ(world.Exposed(), 1);
  EXPECT_LT(world.RunWhile(Rollout::TRYING), absl::Minutes(5));
  EXPECT_EQ(world.state(), Rollout::WATCHING) << world.rollout().outcome();
}

TEST(RolloutController, AMirrorInUseIsChosenBeforeIdleOnesAndShortJobs) {
  for (uint64_t seed = 0; seed < kFleetSeeds; ++seed) {
    FleetWorld world(seed, "steps: '1'");
    FleetProcess standby;
    standby.report.set_is_idle(true);
    world.Add(10, standby);
    world.Add(10, {.started_at = world.now()});
    world.Add(1, {.started_at = absl::ZeroDuration()});
    world.RunWhile(Rollout::TRYING);
    EXPECT_TRUE(world.processes.back().got_change) << seed;
    EXPECT_EQ(world.Exposed(), 1) << seed;
    EXPECT_EQ(world.rollout().outcome(), "");
  }
}

TEST(RolloutController, ACommitReportsThatNoMirrorReadTheChange) {
  FleetWorld world(1, "");
  FleetProcess standby;
  standby.report.set_is_idle(true);
  world.Add(3, standby);
  world.RunWhile(Rollout::TRYING);
  EXPECT_EQ(world.state(), Rollout::WATCHING);
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("no mirror on trial has read"));
}

TEST(RolloutController, ADeploymentOfTheWholeFleetDoesNotHaltIt) {
  for (uint64_t seed = 0; seed < kFleetSeeds; ++seed) {
    FleetWorld world(seed, "");
    world.Add(30, {.started_at = absl::ZeroDuration()});
    world.AdvanceTime(absl::Seconds(5));
    auto old = world.processes.begin();
    for (int i = 0; i < 30; ++i) {
      FleetProcess successor = {.started_at = world.now()};
      successor.report.set_first_revision(FleetWorld::kRollout + 1);
      world.Add(1, successor);
      world.AdvanceTime(absl::Seconds(2));
      world.Leave(&*old++);
    }
    world.RunWhile(Rollout::TRYING);
    EXPECT_EQ(world.state(), Rollout::WATCHING) << seed << ": " << world.rollout().outcome();
  }
}

TEST(RolloutController, AStepWaitsForARequiredCheckAndAnotherForAnApproval) {
  FleetWorld world(1, "steps: '1, check=metrics:1, approval'");
  world.Add(5);
  world.AdvanceTime(absl::Minutes(2));
  EXPECT_THAT(world.progress().waiting_for(), HasSubstr("with the label check=metrics"));
  world.Add(1, {.labels = {{"canary", "yes"}, {"check", "metrics"}}});
  world.AdvanceTime(absl::Seconds(10));
  EXPECT_TRUE(world.progress().awaits_approval());
  world.AdvanceTime(absl::Hours(1));
  ASSERT_EQ(world.state(), Rollout::TRYING);
  world.Approve();
  EXPECT_LT(world.RunWhile(Rollout::TRYING), absl::Seconds(1));
  EXPECT_EQ(world.state(), Rollout::WATCHING);
}

TEST(RolloutController, AMirrorThatHoldsTheKeysAsCredentialsHaltsIt) {
  FleetWorld world(1, "");
  world.Add(5);
  world.AdvanceTime(absl::Seconds(30));
  FleetProcess gateway = {.name = "gateway"};
  gateway.report.set_holds_revocations(true);
  world.Add(1, gateway);
  world.RunWhile(Rollout::TRYING);
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("gateway at 192.0.2.1 mirrors /a/ as cred"));
}

TEST(RolloutController, OneLostMirrorIsReplacedByAnother) {
  FleetWorld world(1, "steps: '1'");
  world.Add(20);
  world.AdvanceTime(absl::Seconds(30));
  world.FirstExposed().alive = false;
  EXPECT_GE(world.RunWhile(Rollout::TRYING), absl::Minutes(1)) << "the next one serves it all";
  EXPECT_EQ(world.state(), Rollout::WATCHING);
  EXPECT_EQ(world.Exposed(), 2);
}

TEST(RolloutController, AChangeThatMakesProcessesExitCleanlyReachesThree) {
  FleetWorld world(1, "");
  world.Add(200);
  while (world.state() == Rollout::TRYING) {
    world.AdvanceTime(absl::Seconds(5));
    for (FleetProcess& process : world.processes) {
      if (process.alive && process.got_change) world.Leave(&process);
    }
  }
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("3 mirrors stopped soon after getting"));
  EXPECT_EQ(world.Exposed(), 3);
}

TEST(RolloutController, ATenthOfTheChosenMayBeRedeployed) {
  FleetWorld world(1, "steps: '50%'");
  world.Add(200);
  world.AdvanceTime(absl::Seconds(10));
  int redeployed = 0;
  for (FleetProcess& process : world.processes) {
    if (process.got_change && ++redeployed <= 11) world.Leave(&process);
  }
  world.RunWhile(Rollout::TRYING);
  EXPECT_EQ(world.state(), Rollout::WATCHING);
}

TEST(RolloutController, AMirrorThatMovesToAnotherMemberIsNotSilent) {
  FleetWorld world(1, "steps: '10'");
  world.Add(20);
  for (int moves = 0; moves < 2; ++moves) {
    world.AdvanceTime(absl::Seconds(10));
    for (FleetProcess& process : world.processes) process.member = (process.member + 1) % 3;
  }
  world.RunWhile(Rollout::TRYING);
  EXPECT_EQ(world.state(), Rollout::WATCHING) << world.rollout().outcome();
  EXPECT_EQ(world.Exposed(), 10);
}

TEST(RolloutController, WithoutMirrorsItGivesUpAndSaysWhatToDo) {
  FleetWorld world(1, "");
  EXPECT_GE(world.RunWhile(Rollout::TRYING), absl::Minutes(10));
  EXPECT_EQ(world.state(), Rollout::HALTED);
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("`holdfastctl canary`"));
}

TEST(RolloutController, AMirrorThatIsUnableIsNeverChosen) {
  FleetWorld world(1, "give_up_ms: 20000");
  FleetProcess unable;
  unable.report.set_unable("an override is in force");
  world.Add(3, unable);
  world.RunWhile(Rollout::TRYING);
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("cannot try it: an override is in force"));
  EXPECT_EQ(world.Exposed(), 0);
}

TEST(RolloutController, ARuleCanTolerateFailures) {
  for (const int invalids : {2, 3}) {
    FleetWorld world(1, "steps: '100%' tolerate: 2");
    world.Add(10);
    world.Add(invalids, {.reaction = ProcessReaction::kRejects});
    world.RunWhile(Rollout::TRYING);
    EXPECT_EQ(world.state(), invalids == 2 ? Rollout::WATCHING : Rollout::HALTED);
  }
}

TEST(RolloutController, StepsSelectByLabelAndByTheSiteOfTheMember) {
  FleetWorld world(1, "steps: 'tier=test:all, site=site2:2'");
  world.Add(3, {.labels = {{"tier", "test"}, {"site", "lab"}}});
  world.Add(30);
  world.AdvanceTime(absl::Seconds(30));
  EXPECT_EQ(world.Exposed(), 3);
  world.RunWhile(Rollout::TRYING);
  EXPECT_EQ(world.Exposed(), 5);
  EXPECT_EQ(world.Count([](const FleetProcess& process) {
    return process.got_change && process.labels.empty() && process.member == 2;
  }),
            2);
}

TEST(RolloutController, AStepWhoseLabelNobodyHasIsNotSkipped) {
  FleetWorld world(1, "steps: 'tier=tset:1, 10%' give_up_ms: 20000");
  world.Add(10, {.labels = {{"tier", "test"}}});
  world.RunWhile(Rollout::TRYING);
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("with the label tier=tset"));
  EXPECT_EQ(world.Exposed(), 0);
}

TEST(RolloutController, CanariesGoFirstAndDoNotStandInForServices) {
  for (const ProcessReaction reaction : {ProcessReaction::kRejects, ProcessReaction::kServes}) {
    FleetWorld world(1, "steps: '1' tolerate: 1");
    world.Add(50);
    world.Add(1, {.labels = {{"canary", "yes"}}, .reaction = reaction});
    EXPECT_LT(world.RunWhile(Rollout::TRYING), absl::Minutes(2));
    EXPECT_TRUE(world.processes.back().got_change);
    EXPECT_EQ(world.Exposed(), reaction == ProcessReaction::kRejects ? 1 : 2);
  }
}

TEST(RolloutController, ALateCanaryCanStillRejectTheChange) {
  FleetWorld world(1, "steps: '1'");
  world.Add(5);
  world.AdvanceTime(absl::Seconds(30));
  world.Add(1, {.labels = {{"canary", "yes"}}, .reaction = ProcessReaction::kRejects});
  world.RunWhile(Rollout::TRYING);
  EXPECT_EQ(world.state(), Rollout::HALTED);
}

TEST(RolloutController, ACanaryThatNeverAcceptsTheChangeIsNotSkipped) {
  FleetWorld world(1, "");
  world.Add(5);
  world.Add(1, {.labels = {{"canary", "yes"}}});
  world.AdvanceTime(absl::Seconds(1));
  world.processes.back().alive = false;
  world.RunWhile(Rollout::TRYING);
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("for a canary to accept the change"));
  EXPECT_EQ(world.Exposed(), 0);
}

TEST(RolloutController, ACanaryAloneIsEnough) {
  FleetWorld world(1, "");
  world.Add(1, {.labels = {{"canary", "yes"}}});
  world.RunWhile(Rollout::TRYING);
  EXPECT_EQ(world.state(), Rollout::WATCHING);
}

TEST(RolloutController, AnyMirrorCanBeChosenFirst) {
  std::set<int64_t> first;
  for (uint64_t seed = 0; seed < 40; ++seed) {
    FleetWorld world(seed, "");
    world.Add(4);
    world.AdvanceTime(absl::Seconds(5));
    first.insert(std::distance(world.processes.begin(),
                               std::ranges::find_if(world.processes, &FleetProcess::got_change)));
  }
  EXPECT_EQ(first, (std::set<int64_t>{0, 1, 2, 3}));
}

// Adds an idle parent, and workers that are replaced after 30 seconds.
void AddRecycledWorkers(FleetWorld* world, int workers, ProcessReaction reaction) {
  // The mirror of the parent restarts at each fork.
  FleetProcess parent = {.started_at = world->now(),
                         .lifetime = absl::Seconds(2 + world->rng().Below(30))};
  parent.report.set_is_idle(true);
  world->Add(1, parent);
  for (int i = 0; i < workers; ++i) {
    world->Add(1, {.reaction = reaction,
                   .started_at = world->now() - absl::Seconds(world->rng().Below(25)),
                   .machine = 1,
                   .lifetime = absl::Seconds(30)});
  }
}

TEST(ServiceVerdicts, RecycledWorkersPassAGoodChangeWithinThreeMinutes) {
  for (uint64_t seed = 0; seed < 4 * kFleetSeeds; ++seed) {
    FleetWorld world(seed, "");
    AddRecycledWorkers(&world, 1 << (seed % 4), ProcessReaction::kServes);
    const absl::Duration time = world.RunWhile(Rollout::TRYING);
    EXPECT_TRUE(time >= absl::Minutes(1) && time < absl::Minutes(3)) << seed << ": " << time;
    EXPECT_EQ(world.rollout().outcome(), "") << seed;
    EXPECT_EQ(world.progress().services(0).verdict(), "passed") << seed;
  }
}

TEST(ServiceVerdicts, AnIdleParentDoesNotPassAChangeThatEndsItsWorkers) {
  for (uint64_t seed = 0; seed < 4 * kFleetSeeds; ++seed) {
    FleetWorld world(seed, "");
    AddRecycledWorkers(&world, 4, seed % 2 == 0 ? ProcessReaction::kDies : ProcessReaction::kExits);
    world.RunWhile(Rollout::TRYING);
    EXPECT_EQ(world.progress().services(0).verdict(), "failed") << seed;
    EXPECT_LE(world.Count([](const FleetProcess& one) {
      return one.got_change && !one.alive && !one.report.is_idle();
    }),
              seed % 2 == 0 ? 4 : 6)
        << seed;
  }
}

TEST(ServiceVerdicts, AJobThatAlsoFailsWithoutTheChangeIsNamedAndNotBlamed) {
  FleetWorld world(1, "");
  world.Add(3, {.started_at = absl::ZeroDuration()});
  world.Add(1, {.name = "job-1",
                .started_at = world.now(),
                .lifetime = absl::Seconds(6),
                .fails_at_end = true});
  world.RunWhile(Rollout::TRYING);
  EXPECT_EQ(world.rollout().outcome(), "no verdict for job: it also fails without the change");
  world.RunWhile(Rollout::WATCHING);
  EXPECT_EQ(world.state(), Rollout::COMMITTED);
}

TEST(ServiceVerdicts, ARuleNamesTheServicesThatCount) {
  FleetWorld world(1, "services: ['s3', 'web', 'absent']");
  world.Add(2, {.name = "s3", .started_at = absl::ZeroDuration()});
  world.Add(2, {.labels = {{"kind", "web"}}, .started_at = absl::ZeroDuration()});
  world.Add(2, {.reaction = ProcessReaction::kRejects, .name = "s4"});
  world.RunWhile(Rollout::TRYING);
  EXPECT_EQ(world.Exposed(), 2);
  EXPECT_EQ(world.rollout().outcome(),
            "no verdict for absent: it has no mirror of the changed keys; "
            "no verdict for s*: the rule does not name it");
}

TEST(ServiceVerdicts, AServiceThatTheRuleDoesNotNameMayStillObject) {
  FleetWorld world(1, "services: ['web']");
  world.Add(1, {.name = "web"});
  world.Add(1, {.name = "web-1"});
  world.RunWhile(Rollout::TRYING);
  EXPECT_FALSE(world.processes.back().got_change);
  world.processes.back().report.set_bad_revision(FleetWorld::kCommittedAt);
  world.RunWhile(Rollout::WATCHING);
  EXPECT_EQ(world.state(), Rollout::REVERTED);
}

TEST(ServiceVerdicts, TheCommitSaysWhatWasSeen) {
  FleetWorld world(1, "");
  world.Add(2, {.name = "web", .started_at = absl::ZeroDuration()});
  world.RunWhile(Rollout::TRYING);
  EXPECT_THAT(world.rollout().evidence(),
              ::testing::MatchesRegex("web: served 1m.*, read 1 of 1 changed key"));
}

TEST(ServiceVerdicts, AServiceThatIsTryingAnOlderChangeIsWaitedFor) {
  FleetWorld world(1, "");
  world.Add(3);
  FleetProcess busy = {.reaction = ProcessReaction::kRejects, .name = "billing"};
  busy.report.add_trials()->set_rollout(FleetWorld::kRollout - 1);
  world.Add(1, busy);
  world.AdvanceTime(absl::Minutes(5));
  EXPECT_EQ(world.state(), Rollout::TRYING);
  world.processes.back().report.clear_trials();
  world.RunWhile(Rollout::TRYING);
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("billing at 192.0.2.1 rejected it"));
}

TEST(ServiceVerdicts, AChangeThatNoMirrorHoldsGivesWayToTheNext) {
  FleetWorld world(1, "");
  world.proposal_waits = true;
  EXPECT_LT(world.RunWhile(Rollout::TRYING), absl::Seconds(61));
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("another change is waiting"));
}

TEST(ServiceVerdicts, AllServicesOfALostMachineAreOneAccident) {
  for (const uint32_t lost : {1, 2}) {
    FleetWorld world(1, "");
    for (const uint32_t machine : {1, 2, 3}) {
      for (const char* name : {"web", "search"}) world.Add(4, {.name = name, .machine = machine});
    }
    world.RunWhile(Rollout::TRYING);
    for (FleetProcess& process : world.processes) process.alive = process.machine > lost;
    world.RunWhile(Rollout::WATCHING);
    EXPECT_EQ(world.state(), lost == 1 ? Rollout::COMMITTED : Rollout::REVERTED);
  }
}

// Injects random events: leaders change, members fail for a while, and processes start, exit and
// move to other members.
void Disturb(FleetWorld* world, const FleetProcess& like) {
  base::Rng& rng = world->rng();
  if (rng.Below(300) == 0) world->ChangeLeader();
  if (rng.Below(200) == 0) {
    world->member_is_up = {true, true, true};
    world->member_is_up.at(rng.Below(3)) = rng.Below(2) == 0;
  }
  if (rng.Below(100) == 0) world->Add(1, like);
  for (FleetProcess& process : world->processes) {
    if (!process.alive) continue;
    if (!world->member_is_up.at(process.member)) {
      process.member = rng.Below(3);
    } else if (!process.got_change && rng.Below(5000) == 0) {
      world->Leave(&process);
    }
  }
}

TEST(RolloutController, UnderRandomFaultsOnlyAGoodChangeIsCommitted) {
  for (uint64_t seed = 0; seed < 10 * kFleetSeeds; ++seed) {
    FleetWorld world(seed, "");
    const FleetProcess like = {.reaction = static_cast<ProcessReaction>(seed % 4),
                               .dies_after = absl::Seconds(world.rng().Below(55))};
    world.Add(50, like);
    const absl::Duration began = world.now();
    while (world.state() == Rollout::TRYING) {
      ASSERT_LT(world.now() - began, absl::Hours(1)) << seed;
      Disturb(&world, like);
      world.Tick();
    }
    if (like.reaction == ProcessReaction::kServes) {
      EXPECT_EQ(world.state(), Rollout::WATCHING) << seed << ": " << world.rollout().outcome();
      EXPECT_GE(world.now() - began, absl::Minutes(1)) << seed;
      continue;
    }
    EXPECT_EQ(world.state(), Rollout::HALTED) << seed;
    EXPECT_LE(world.Count(&FleetProcess::crashed), 2) << seed;
  }
}

}  // namespace
}  // namespace holdfast::server::testing
