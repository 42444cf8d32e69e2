#include "server/http/turn_away_rule.h"

#include <gtest/gtest.h>

namespace holdfast::server {
namespace {

class TurningAway : public ::testing::Test {
 protected:
  using State = TurnAwayRule::State;
  static constexpr State kPaused = {.is_paused = true, .hears_leader = true};
  static constexpr State kPausedAlone = {.is_paused = true};
  static constexpr State kBehind = {.hears_leader = true, .data_age = absl::Hours(1)};
  static constexpr State kCurrent = {.hears_leader = true, .data_age = absl::ZeroDuration()};

  bool After(double seconds, const State& state) {
    return rule_.Update(state, now_ += absl::Seconds(seconds));
  }

  absl::Duration now_;
  TurnAwayRule rule_{/*election_timeout=*/absl::Seconds(1), now_};
};

TEST_F(TurningAway, OnlyAPauseBeginsIt) {
  EXPECT_FALSE(After(1, kBehind));
  EXPECT_FALSE(After(60, {}));
  EXPECT_TRUE(After(0, kPaused));
}

TEST_F(TurningAway, ItLastsUntilTheMemberHasCaughtUp) {
  EXPECT_TRUE(After(1, kPaused));
  EXPECT_TRUE(After(600, kBehind));
  EXPECT_FALSE(After(1, kCurrent));
}

TEST_F(TurningAway, PausesInQuickSuccessionCountAsOne) {
  for (int i = 0; i < 10; ++i) {
    EXPECT_TRUE(After(1, kPaused));
    EXPECT_TRUE(After(2, kCurrent));
  }
  EXPECT_FALSE(After(1, kCurrent));
}

TEST_F(TurningAway, AnElectionDoesNotEndItButALostQuorumDoes) {
  EXPECT_TRUE(After(1, kPaused));
  EXPECT_TRUE(After(1.9, kPausedAlone));
  EXPECT_TRUE(After(0, kPaused));
  EXPECT_FALSE(After(2.1, kPausedAlone));
  EXPECT_TRUE(After(60, kPaused));
}

TEST_F(TurningAway, AMemberThatStartsPausedWaitsBrieflyForALeader) {
  EXPECT_TRUE(After(0, kPausedAlone));
  EXPECT_FALSE(After(2.1, kPausedAlone));
}

TEST_F(TurningAway, TheLeaderAlwaysServes) {
  EXPECT_TRUE(After(1, kPaused));
  EXPECT_FALSE(After(0.1, {.hears_leader = true, .is_leader = true}));
}

}  // namespace
}  // namespace holdfast::server
