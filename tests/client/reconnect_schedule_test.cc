// Tests which endpoint a client's mirrors try next after they lose their connection, and when.
#include "client/mirror/reconnect_schedule.h"

#include <algorithm>
#include <vector>

#include <gtest/gtest.h>

#include "base/rng.h"

namespace holdfast::internal {
namespace {

using End = EndpointTurns::End;

constexpr EndpointTurns::Timing kTiming;

TEST(EndpointTurnsTest, TheOthersAreAskedAtOnceWhenAConnectionThatWasWellBreaks) {
  base::Rng rng(1);
  EndpointTurns turns(3, kTiming, &rng);
  absl::Duration now = absl::Hours(1);
  EndpointTurns::Turn turn = turns.After(1, End::kWell, now);
  EXPECT_EQ(turn.endpoint, 2u);
  EXPECT_LE(turn.wait, kTiming.first);
  now += turn.wait;
  turn = turns.After(2, End::kNobody, now);
  EXPECT_EQ(turn.endpoint, 0u);
  EXPECT_LE(turn.wait, kTiming.first);
}

TEST(EndpointTurnsTest, OneInTroubleIsLeftAloneAndTheOthersAreNot) {
  base::Rng rng(1);
  EndpointTurns turns(3, kTiming, &rng);
  absl::Duration now;
  size_t endpoint = 0;
  int asked[3] = {};
  while (now < absl::Hours(1)) {
    ++asked[endpoint];
    const auto turn = turns.After(endpoint, endpoint == 1 ? End::kTrouble : End::kNobody, now);
    now += turn.wait;
    endpoint = turn.endpoint;
  }
  // The backoff is 30 s with full jitter, plus the time until the rotation reaches this endpoint.
  EXPECT_NEAR(asked[1], 3600 / 17.5, 50);
  EXPECT_NEAR(asked[0] + asked[1] + asked[2], 3600 / absl::ToDoubleSeconds(kTiming.away), 40);
}

TEST(EndpointTurnsTest, WhoIsBehindIsLeftForAnotherAtOnceButNotAgainAndAgain) {
  base::Rng rng(1);
  EndpointTurns turns(3, kTiming, &rng);
  absl::Duration now;
  size_t endpoint = 0;
  const auto end = [&](End how) {
    const auto turn = turns.After(endpoint, how, now);
    now += turn.wait;
    endpoint = turn.endpoint;
    return turn.wait;
  };
  while (now < absl::Minutes(5)) end(End::kNobody);
  const size_t behind = endpoint;
  EXPECT_LE(end(End::kBehind), kTiming.first);
  EXPECT_NE(endpoint, behind);
  const absl::Duration since = now;
  int asked = 0;
  for (; now < since + absl::Hours(1); ++asked) end(End::kBehind);
  EXPECT_LT(asked, 3600 / 5 * 5 / 4);
}

TEST(EndpointTurnsTest, AStoreInTroubleHearsAsMuchAsOneMemberWould) {
  for (const size_t members : {1, 3, 5}) {
    base::Rng rng(members);
    EndpointTurns turns(members, kTiming, &rng);
    absl::Duration now;
    size_t endpoint = 0;
    int asked = 0;
    int asked_in_20_to_40_s = 0;
    while (now < absl::Hours(1)) {
      ++asked;
      if (now > absl::Seconds(20) && now < absl::Seconds(40)) ++asked_in_20_to_40_s;
      const auto turn = turns.After(endpoint, End::kTrouble, now);
      now += turn.wait;
      endpoint = turn.endpoint;
    }
    EXPECT_NEAR(asked, 3600 / 15, 40) << members;
    EXPECT_LE(asked_in_20_to_40_s, 3) << members;
  }
}

TEST(EndpointTurnsTest, AnEndpointThatIsAloneIsAskedAgain) {
  base::Rng rng(1);
  EndpointTurns turns(1, kTiming, &rng);
  absl::Duration now;
  for (int i = 0; i < 100; ++i) {
    const auto turn = turns.After(0, i % 2 == 0 ? End::kNobody : End::kTrouble, now);
    EXPECT_EQ(turn.endpoint, 0u);
    EXPECT_LE(turn.wait, kTiming.trouble_max);
    now += turn.wait;
  }
}

// Each client notices the end of an outage on its own schedule, so that none is late and they do
// not all reconnect at once.
TEST(EndpointTurnsTest, AThousandClientsComeBackSpreadOverTheBeat) {
  for (const absl::Duration outage : {absl::Seconds(20), absl::Minutes(5), absl::Hours(3)}) {
    std::vector<absl::Duration> late;
    for (uint64_t seed = 0; seed < 1000; ++seed) {
      base::Rng rng(seed);
      EndpointTurns turns(3, kTiming, &rng);
      EndpointTurns::Turn turn = turns.After(seed % 3, End::kWell, absl::ZeroDuration());
      absl::Duration now = turn.wait;
      while (now < outage) {
        turn = turns.After(turn.endpoint, End::kNobody, now);
        now += turn.wait;
      }
      late.push_back(now - outage);
    }
    std::ranges::sort(late);
    EXPECT_LE(late.back(), 1.1 * kTiming.away);
    EXPECT_NEAR(absl::FDivDuration(late[500], kTiming.away), 0.5, 0.06);
    // No second may get more than 125 % of an even share of the clients.
    ptrdiff_t most = 0;
    for (auto begin = late.begin(); begin != late.end(); ++begin) {
      most = std::max(most, std::upper_bound(begin, late.end(), *begin + absl::Seconds(1)) - begin);
    }
    EXPECT_LT(static_cast<double>(most), 1250 / absl::ToDoubleSeconds(kTiming.away));
  }
}

}  // namespace
}  // namespace holdfast::internal
