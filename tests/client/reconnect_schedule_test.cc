// Tests which endpoint a client's mirrors try next after they lose their connection, and when.
#include "client/mirror/reconnect_schedule.h"

#include <algorithm>
#include <vector>

#include <gtest/gtest.h>

#include "base/rng.h"

namespace holdfast::internal {
namespace {

using EndReason = ReconnectSchedule::EndReason;

constexpr ReconnectSchedule::Timing kTiming;

TEST(ReconnectScheduleTest, OthersAreTriedAtOnceWhenAHealthyConnectionBreaks) {
  base::Rng rng(1);
  ReconnectSchedule schedule(3, kTiming, &rng);
  absl::Duration now = absl::Hours(1);
  ReconnectSchedule::Attempt attempt = schedule.NextAttempt(1, EndReason::kWasHealthy, now);
  EXPECT_EQ(attempt.endpoint, 2u);
  EXPECT_LE(attempt.wait, kTiming.first);
  now += attempt.wait;
  attempt = schedule.NextAttempt(2, EndReason::kRefused, now);
  EXPECT_EQ(attempt.endpoint, 0u);
  EXPECT_LE(attempt.wait, kTiming.first);
}

TEST(ReconnectScheduleTest, LearnedEndpointsComeAfterAllConfiguredOnes) {
  base::Rng rng(1);
  ReconnectSchedule schedule(3, kTiming, &rng);
  schedule.SetLearned(4, /*is_present=*/true);
  const auto next = [&schedule](size_t endpoint, EndReason end) {
    return schedule.NextAttempt(endpoint, end, absl::Hours(1)).endpoint;
  };
  EXPECT_EQ(next(2, EndReason::kWasHealthy), 0u);
  EXPECT_EQ(next(0, EndReason::kRefused), 1u);
  EXPECT_EQ(next(1, EndReason::kLeft), 4u) << "a member that is cut off has failed too";
  EXPECT_EQ(next(4, EndReason::kRefused), 0u);
  EXPECT_EQ(next(2, EndReason::kRefused), 4u) << "in an outage, all take turns";
  schedule.SetLearned(4, /*is_present=*/false);
  EXPECT_EQ(next(2, EndReason::kRefused), 0u);
}

TEST(ReconnectScheduleTest, BackoffAppliesOnlyToTheFailingEndpoint) {
  base::Rng rng(1);
  ReconnectSchedule schedule(3, kTiming, &rng);
  absl::Duration now;
  size_t endpoint = 0;
  int asked[3] = {};
  while (now < absl::Hours(1)) {
    ++asked[endpoint];
    const auto attempt = schedule.NextAttempt(
        endpoint, endpoint == 1 ? EndReason::kFailed : EndReason::kRefused, now);
    now += attempt.wait;
    endpoint = attempt.endpoint;
  }
  // The backoff is 30 s with full jitter, plus the time until the rotation reaches this endpoint.
  EXPECT_NEAR(asked[1], 3600 / 17.5, 50);
  EXPECT_NEAR(asked[0] + asked[1] + asked[2], 3600 / absl::ToDoubleSeconds(kTiming.interval), 40);
}

TEST(ReconnectScheduleTest, ALaggingMemberIsLeftAtOnceButNotRepeatedly) {
  base::Rng rng(1);
  ReconnectSchedule schedule(3, kTiming, &rng);
  absl::Duration now;
  size_t endpoint = 0;
  const auto end = [&](EndReason how) {
    const auto attempt = schedule.NextAttempt(endpoint, how, now);
    now += attempt.wait;
    endpoint = attempt.endpoint;
    return attempt.wait;
  };
  while (now < absl::Minutes(5)) end(EndReason::kRefused);
  const size_t behind = endpoint;
  EXPECT_LE(end(EndReason::kBehind), kTiming.first);
  EXPECT_NE(endpoint, behind);
  const absl::Duration since = now;
  int asked = 0;
  for (; now < since + absl::Hours(1); ++asked) end(EndReason::kBehind);
  EXPECT_LT(asked, 3600 / 5 * 5 / 4);
}

TEST(ReconnectScheduleTest, AFailingClusterGetsNoMoreAttemptsThanOneMemberWould) {
  for (const size_t members : {1, 3, 5}) {
    base::Rng rng(members);
    ReconnectSchedule schedule(members, kTiming, &rng);
    absl::Duration now;
    size_t endpoint = 0;
    int asked = 0;
    int asked_in_20_to_40_s = 0;
    while (now < absl::Hours(1)) {
      ++asked;
      if (now > absl::Seconds(20) && now < absl::Seconds(40)) ++asked_in_20_to_40_s;
      const auto attempt = schedule.NextAttempt(endpoint, EndReason::kFailed, now);
      now += attempt.wait;
      endpoint = attempt.endpoint;
    }
    EXPECT_NEAR(asked, 3600.0 / 15, 40) << members;
    EXPECT_LE(asked_in_20_to_40_s, 3) << members;
  }
}

TEST(ReconnectScheduleTest, ASingleEndpointIsTriedAgain) {
  base::Rng rng(1);
  ReconnectSchedule schedule(1, kTiming, &rng);
  absl::Duration now;
  for (int i = 0; i < 100; ++i) {
    const auto attempt =
        schedule.NextAttempt(0, i % 2 == 0 ? EndReason::kRefused : EndReason::kFailed, now);
    EXPECT_EQ(attempt.endpoint, 0u);
    EXPECT_LE(attempt.wait, kTiming.backoff_max);
    now += attempt.wait;
  }
}

// Each client notices the end of an outage on its own schedule, so that none is late and they do
// not all reconnect at once.
TEST(ReconnectScheduleTest, AThousandClientsReconnectSpreadOverTheInterval) {
  for (const absl::Duration outage : {absl::Seconds(20), absl::Minutes(5), absl::Hours(3)}) {
    std::vector<absl::Duration> late;
    for (uint64_t seed = 0; seed < 1000; ++seed) {
      base::Rng rng(seed);
      ReconnectSchedule schedule(3, kTiming, &rng);
      ReconnectSchedule::Attempt attempt =
          schedule.NextAttempt(seed % 3, EndReason::kWasHealthy, absl::ZeroDuration());
      absl::Duration now = attempt.wait;
      while (now < outage) {
        attempt = schedule.NextAttempt(attempt.endpoint, EndReason::kRefused, now);
        now += attempt.wait;
      }
      late.push_back(now - outage);
    }
    std::ranges::sort(late);
    EXPECT_LE(late.back(), 1.1 * kTiming.interval);
    EXPECT_NEAR(absl::FDivDuration(late[500], kTiming.interval), 0.5, 0.06);
    // No second may get more than 125 % of an even share of the clients.
    ptrdiff_t most = 0;
    for (auto begin = late.begin(); begin != late.end(); ++begin) {
      most = std::max(most, std::upper_bound(begin, late.end(), *begin + absl::Seconds(1)) - begin);
    }
    EXPECT_LT(static_cast<double>(most), 1250 / absl::ToDoubleSeconds(kTiming.interval));
  }
}

}  // namespace
}  // namespace holdfast::internal
