// Tests which changes a rollout's record remembers as failed or halted (Rollout S13).
#include "server/rollouts/failed_changes.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <string>

namespace holdfast::server::testing {
namespace {

using v1::Rollout;

TEST(FailedChanges, AHaltCoversEachOfItsValues) {
  Rollout record;
  record.set_id(5);
  RememberFailure({{"a", "slow"}, {"stamp", "1"}}, &record, ChangeFault::kHalted);
  EXPECT_EQ(FindFailure({{"a", "slow"}, {"stamp", "2"}}, record, ChangeFault::kHalted), 5);
  EXPECT_EQ(FindFailure({{"a", "fast"}, {"stamp", "2"}}, record, ChangeFault::kHalted), 0);
}

TEST(FailedChanges, AGeneratorWhoseFilesAllDifferGetsFewTrialsInADay) {
  Rollout record;
  int trials = 0;
  int64_t now_ms = 0;
  for (; now_ms < absl::ToInt64Milliseconds(absl::Hours(24)); now_ms += 300'000) {
    const ChangeSet file = {{"a", "bad " + std::to_string(now_ms)}};
    if (PauseAfterHarm(file, record, now_ms) > absl::ZeroDuration()) continue;
    ++trials;
    RememberFailure(file, &record, ChangeFault::kFailed, now_ms);
  }
  EXPECT_EQ(trials, 12);
  EXPECT_EQ(PauseAfterHarm({{"b", "good"}}, record, now_ms), absl::ZeroDuration());
  ResetPauseAfterHarm({{"a", "good"}}, &record);
  EXPECT_EQ(PauseAfterHarm({{"a", "next"}}, record, now_ms), absl::ZeroDuration());
}

TEST(FailedChanges, WhatTwoFailuresShareHasNotFailedByItself) {
  Rollout record;
  record.set_id(5);
  const auto file = [](const char* limit) {
    return ChangeSet{{"banner", "new"}, {"limit", limit}};
  };
  RememberFailure({{"b", "bad"}}, &record);
  RememberFailure(file("1"), &record);
  RememberFailure(file("2"), &record);
  EXPECT_EQ(FindFailure(file("3"), record), 0);
  EXPECT_EQ(FindFailure(file("1"), record), 5);
  record.set_accept(true);
  EXPECT_EQ(FindFailure(file("1"), record), 0);
  record.set_accept(false);
  ForgetFailuresOf(file("1"), &record);
  EXPECT_EQ(FindFailure(file("1"), record), 0);
  EXPECT_EQ(FindFailure({{"b", "bad"}}, record), 5);
}

TEST(FailedChanges, RetryingAnotherChangeKeepsAHalt) {
  Rollout record;
  record.set_id(5);
  RememberFailure({{"a", "2"}}, &record, ChangeFault::kHalted);
  ForgetFailuresOf({{"b", "2"}}, &record);
  EXPECT_EQ(FindFailure({{"a", "2"}}, record, ChangeFault::kHalted), 5);
}

TEST(FailedChanges, RetryingALargeChangeKeepsTheOtherFailures) {
  Rollout record;
  record.set_id(5);
  ChangeSet large;
  for (size_t i = 0; i <= kFailedKeysMax; ++i) large[std::to_string(i)] = "bad";
  RememberFailure({{"b", "bad"}}, &record);
  RememberFailure(large, &record);
  ASSERT_EQ(FindFailure(large, record), 5);
  ForgetFailuresOf(large, &record);
  EXPECT_EQ(FindFailure(large, record), 0);
  EXPECT_EQ(FindFailure({{"b", "bad"}}, record), 5);
}

TEST(FailedChanges, ASuspicionDoesNotForbidAnotherTrial) {
  Rollout record;
  record.set_id(5);
  const ChangeSet change = {{"a", "bad"}};
  RememberFailure({{"a", "bad"}, {"b", "bad"}}, &record);
  RememberFailure(change, &record, ChangeFault::kSuspected);
  EXPECT_EQ(FindFailure(change, record), 0);
  EXPECT_EQ(FindFailure(change, record, ChangeFault::kSuspected), 5);
}

}  // namespace
}  // namespace holdfast::server::testing
