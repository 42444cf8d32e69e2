// Tests that a required check counts only if its test instances have the change (Rollout D11).
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/server/rollouts/fleet_world.h"

namespace holdfast::server::testing {
namespace {

using ::testing::HasSubstr;
using v1::Rollout;

class RequiredCheck : public ::testing::Test {
 protected:
  // Runs the rollout until the canary has the change, and keeps it from reporting the result.
  void SetUp() override {
    world_.Add(10, {.started_at = absl::ZeroDuration()});
    instance_ = &AddInstance();
    world_.Add(1, {.labels = {{"canary", "yes"}, {"check", "smoke"}}});
    canary_ = &world_.processes.back();
    while (!canary_->got_change) world_.Tick();
    canary_->next_check_in = absl::InfiniteDuration();
    world_.AdvanceTime(absl::Seconds(1));
  }
  FleetProcess& AddInstance() {
    world_.Add(1, {.labels = {{"tier", "test"}}, .started_at = world_.now()});
    return world_.processes.back();
  }
  void PassCheck() {
    world_.AdvanceTime(absl::Seconds(3));
    canary_->serving_since = canary_->next_check_in = world_.now();
    world_.RunWhile(Rollout::TRYING);
  }

  FleetWorld world_{1, "steps: 'tier=test:all, check=smoke:1, 50%'"};
  FleetProcess* instance_ = nullptr;
  FleetProcess* canary_ = nullptr;
};

TEST_F(RequiredCheck, CountsIfItsInstanceKeepsRunning) {
  PassCheck();
  EXPECT_EQ(world_.state(), Rollout::WATCHING) << world_.rollout().outcome();
  EXPECT_THAT(world_.rollout().evidence(), HasSubstr("check smoke: succeeded"));
}

TEST_F(RequiredCheck, CountsIfTheNewInstanceStartsWithTheChange) {
  world_.Leave(instance_);
  AddInstance().report.set_is_starting(true);
  const absl::Duration began = world_.now();
  PassCheck();
  EXPECT_EQ(world_.state(), Rollout::WATCHING) << world_.rollout().outcome();
  EXPECT_GT(world_.now() - began, absl::Minutes(1)) << "the next step takes its own time";
}

TEST_F(RequiredCheck, DoesNotCountIfTheNewInstanceGetsTheChangeLater) {
  world_.Leave(instance_);
  AddInstance();
  PassCheck();
  EXPECT_THAT(world_.rollout().outcome(), HasSubstr("its check does not count"));
  EXPECT_EQ(world_.fault, ChangeFault::kNone);
}

TEST_F(RequiredCheck, MayRestartItsInstanceSeveralTimes) {
  for (int restart = 0; restart < 3; ++restart) {
    instance_->was_terminated = true;
    world_.Leave(instance_);
    instance_ = &AddInstance();
    instance_->report.set_is_starting(true);
    world_.AdvanceTime(absl::Seconds(3));
  }
  PassCheck();
  EXPECT_EQ(world_.state(), Rollout::WATCHING) << world_.rollout().outcome();
}

TEST_F(RequiredCheck, DoesNotCountIfANewLeaderFindsAnInstanceThatLackedTheChange) {
  world_.Leave(&AddInstance());
  world_.AdvanceTime(absl::Seconds(1));
  world_.ChangeLeader();
  PassCheck();
  EXPECT_THAT(world_.rollout().outcome(), HasSubstr("its check does not count"));
}

TEST_F(RequiredCheck, CountsIfANewLeaderFindsAnInstanceThatHasMetIt) {
  world_.Leave(instance_);
  FleetProcess& run = AddInstance();
  run.report.set_is_starting(true);
  world_.AdvanceTime(absl::Seconds(3));
  world_.Leave(&run);
  world_.AdvanceTime(absl::Seconds(1));
  world_.ChangeLeader();
  PassCheck();
  EXPECT_EQ(world_.state(), Rollout::WATCHING) << world_.rollout().outcome();
}

TEST_F(RequiredCheck, AHaltSaysWhatWasSeenBeforeTheCheck) {
  v1::MirrorCheckIn::Trial* const rejection = canary_->report.add_trials();
  rejection->set_rollout(FleetWorld::kRollout);
  rejection->set_state(v1::MirrorCheckIn::Trial::REJECTED);
  canary_->serving_since.reset();
  canary_->next_check_in = world_.now();
  world_.RunWhile(Rollout::TRYING);
  EXPECT_EQ(world_.state(), Rollout::HALTED);
  EXPECT_THAT(world_.rollout().evidence(), ::testing::StartsWith("service: served 1m"));
}

TEST_F(RequiredCheck, DoesNotCountIfNoInstanceReportsAnyMore) {
  world_.Leave(instance_);
  PassCheck();
  EXPECT_EQ(world_.state(), Rollout::HALTED);
}

TEST(RequiredCheckStart, AStalledLeaderStillKnowsWhichInstancesEndedBeforeIt) {
  FleetWorld world(1, "steps: 'tier=test:all, check=smoke:1'");
  world.Add(2, {.labels = {{"tier", "test"}}, .started_at = absl::ZeroDuration()});
  world.Leave(&world.processes.back());
  world.Add(1, {.labels = {{"canary", "yes"}, {"check", "smoke"}}});
  while (!world.processes.back().got_change) world.Tick();
  world.Pause(absl::Seconds(10));
  world.RunWhile(Rollout::TRYING);
  EXPECT_EQ(world.state(), Rollout::WATCHING) << world.rollout().outcome();
}

TEST(RequiredCheckStart, WaitsForAnInstanceThatCannotTryTheChange) {
  FleetWorld world(1, "steps: 'tier=test:all, check=smoke:1'");
  world.Add(2, {.labels = {{"tier", "test"}}});
  world.processes.back().report.set_unable("an override is in force");
  world.Add(1, {.labels = {{"canary", "yes"}, {"check", "smoke"}}});
  world.RunWhile(Rollout::TRYING);
  EXPECT_FALSE(world.processes.back().got_change);
  EXPECT_THAT(world.rollout().outcome(), HasSubstr("an override is in force"));
}

}  // namespace
}  // namespace holdfast::server::testing
