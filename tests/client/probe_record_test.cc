// Tests what a client concludes from the probes of its endpoints, on a simulated network in virtual
// time.
#include "client/reach/probe_record.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <set>
#include <vector>

#include <gtest/gtest.h>

#include "client/reach/return_timer.h"

namespace holdfast::internal {
namespace {

using absl::Milliseconds;
using absl::Seconds;

// Runs the probes of a ProbeRecord against endpoints with the given round trips.
class ProbedNetwork {
 public:
  explicit ProbedNetwork(const std::vector<double>& round_trips_ms, uint64_t seed = 1)
      : rng_(seed), record(round_trips_ms.size(), now, &rng_) {
    for (const double ms : round_trips_ms) endpoints.push_back({.round_trip = Milliseconds(ms)});
  }

  struct SimulatedEndpoint {
    absl::Duration round_trip;
    bool drops_packets = false;
    bool refuses = false;
    bool connected = false;
    int probes = 0;
    std::optional<absl::Duration> began = std::nullopt;
  };

  void Learn(double round_trip_ms) {
    record.SetLearned(endpoints.size(), /*is_present=*/true, now);
    endpoints.push_back({.round_trip = Milliseconds(round_trip_ms)});
  }
  void Run(absl::Duration time) {
    for (const absl::Duration end = now + time; now < end;) Step();
  }
  // Returns how long it takes until the endpoint counts as unreachable, while a request waits for
  // it.
  absl::Duration TimeUntilUnreachable(size_t endpoint) {
    const absl::Duration since = now;
    while (!record.unresponsive()[endpoint] && now - since < Seconds(20)) {
      record.OnRequestWaiting(endpoint, since, now);
      Step();
    }
    return now - since;
  }

 private:
  void Step() {
    now += Milliseconds(1);
    for (size_t i = 0; i < endpoints.size(); ++i) {
      SimulatedEndpoint& end = endpoints[i];
      if (!end.began.has_value()) continue;
      const absl::Duration took = end.round_trip * (end.connected ? 1 : 3);
      if (now - *end.began < (end.drops_packets ? Seconds(end.connected ? 3 : 1) : took)) continue;
      end.began.reset();
      end.connected = !end.drops_packets && !end.refuses;
      record.OnProbeEnd(i, end.connected ? std::optional(took) : std::nullopt, now);
    }
    if (now < record.NextDue()) return;
    const EndpointFlags due = record.Advance(now);
    for (size_t i = 0; i < endpoints.size(); ++i) {
      if (!due[i]) continue;
      endpoints[i].began = now;
      ++endpoints[i].probes;
    }
  }

  base::Rng rng_;

 public:
  absl::Duration now = Seconds(100);
  std::vector<SimulatedEndpoint> endpoints;
  ProbeRecord record;
};

TEST(ProbeRecord, AFailedConnectionEndsTheBeliefThatAnEndpointResponds) {
  ProbedNetwork network({1, 1});
  network.Run(Seconds(5));
  network.endpoints[1].refuses = true;
  network.endpoints[1].probes = 0;
  for (int i = 0; i < 50; ++i) {
    network.record.OnNotConnected(1, network.now);
    network.Run(Milliseconds(10));
  }
  EXPECT_EQ(network.record.state(1), ProbeRecord::State::kRefuses);
  EXPECT_EQ(network.endpoints[1].probes, 1);
}

TEST(ProbeRecord, ALearnedEndpointIsProbedAndUsedOnlyOnceAConfiguredOneFails) {
  ProbedNetwork network({20});
  network.Learn(1);
  network.Run(Seconds(120));
  EXPECT_EQ(network.record.FirstChoice(network.now), 0U);
  EXPECT_EQ(network.endpoints[1].probes, 0);
  network.endpoints[0].refuses = true;
  network.record.OnNotConnected(0, network.now);
  network.Run(Seconds(2));
  EXPECT_EQ(network.record.state(1), ProbeRecord::State::kResponds);
  network.endpoints[0].refuses = false;
  network.Run(Seconds(10));
  EXPECT_EQ(network.record.FindNearer(1, network.now), std::nullopt);
  network.Run(ProbeRecord::kHealthyFor);
  EXPECT_EQ(network.record.FindNearer(1, network.now), 0U) << "it returns, although 1 is nearer";
  EXPECT_EQ(network.record.FindNearer(0, network.now), std::nullopt);
}

TEST(ProbeRecord, AStartChoosesALearnedEndpointIfTheConfiguredOnesAreSilent) {
  ProbedNetwork network({1, 1});
  for (ProbedNetwork::SimulatedEndpoint& one : network.endpoints) one.drops_packets = true;
  network.Learn(1);
  network.Learn(1);
  network.record.SetLearned(2, /*is_present=*/false, network.now);
  network.Run(ProbeRecord::kFirstChoiceMax);
  EXPECT_EQ(network.record.FirstChoice(network.now), 3U);
  EXPECT_EQ(network.endpoints[2].probes, 0);
}

TEST(ProbeRecord, ProbesOnceAMinuteWhileAllRefuseAndSoonAfterOneReturns) {
  ProbedNetwork network({1, 1, 1});
  network.Run(Seconds(5));
  for (size_t i = 0; i < network.endpoints.size(); ++i) {
    network.endpoints[i].refuses = true;
    network.record.OnNotConnected(i, network.now);
  }
  network.Run(Seconds(5));
  for (auto& endpoint : network.endpoints) endpoint.probes = 0;
  network.Run(Seconds(90));
  for (auto& endpoint : network.endpoints) {
    EXPECT_EQ(endpoint.probes, 1);
    endpoint.refuses = false;
  }
  network.record.OnTraffic(0, network.now);
  network.Run(Seconds(2));
  EXPECT_EQ(network.record.state(1), ProbeRecord::State::kResponds);
  EXPECT_EQ(network.record.state(2), ProbeRecord::State::kResponds);
}

TEST(ProbeRecord, BeginsWithTheEndpointThatRespondsMuchSooner) {
  ProbedNetwork net({70, 80, 1});
  EXPECT_EQ(net.record.FirstChoice(net.now), std::nullopt);
  net.Run(Milliseconds(25));
  EXPECT_EQ(net.record.FirstChoice(net.now), 2U);
}

TEST(ProbeRecord, KeepsTheRandomChoiceWithinOneRack) {
  ProbedNetwork net({2, 0.3, 0.3});
  net.Run(Milliseconds(3));
  EXPECT_EQ(net.record.FirstChoice(net.now), std::nullopt);
  net.Run(Seconds(1));
  EXPECT_EQ(net.record.FirstChoice(net.now), 0U);
  EXPECT_EQ(net.record.FindNearer(0, net.now), std::nullopt);
}

TEST(ProbeRecord, ChoosesSoonEvenIfNobodyResponds) {
  ProbedNetwork net({1, 1});
  net.endpoints[0].drops_packets = net.endpoints[1].drops_packets = true;
  net.Run(ProbeRecord::kFirstChoiceMax);
  EXPECT_EQ(net.record.FirstChoice(net.now), 0U);
}

TEST(ProbeRecord, FindsAnUnreachableEndpointWithinASecondAndProbesTheOthers) {
  for (const double ms : {0.3, 10.0, 80.0, 150.0}) {
    ProbedNetwork net({ms, ms, ms});
    net.Run(Seconds(5));
    net.endpoints[0].drops_packets = net.endpoints[1].drops_packets = true;
    EXPECT_LT(net.TimeUntilUnreachable(0), Seconds(1)) << ms;
    net.Run(Seconds(1));
    EXPECT_EQ(net.record.unresponsive(), EndpointFlags(0b011)) << ms;
  }
}

TEST(ProbeRecord, ASlowRequestDoesNotMakeItsEndpointUnreachable) {
  for (const double ms : {0.3, 80.0, 250.0, 900.0}) {
    ProbedNetwork net({ms, ms});
    net.Run(Seconds(10));
    const int before = net.endpoints[0].probes;
    EXPECT_EQ(net.TimeUntilUnreachable(0), Seconds(20)) << ms;
    EXPECT_LE(net.endpoints[0].probes - before, 20 * 4) << ms;
  }
}

TEST(ProbeRecord, OtherResponsesCountAsMuchAsThoseToProbes) {
  ProbedNetwork net({1, 1});
  net.Run(Seconds(1));
  net.endpoints[0].drops_packets = true;
  net.TimeUntilUnreachable(0);
  net.record.OnTraffic(0, net.now - Milliseconds(1));
  EXPECT_TRUE(net.record.unresponsive()[0]) << "that response came before the silence";
  for (int i = 0; i < 100; ++i) {
    net.record.OnTraffic(0, net.now);
    net.Run(Milliseconds(100));
    ASSERT_FALSE(net.record.unresponsive()[0]);
  }
}

TEST(ProbeRecord, ProbesRarelyInALongOutageAndNoticesItsEnd) {
  ProbedNetwork net({1, 1});
  net.endpoints[0].drops_packets = net.endpoints[1].refuses = true;
  net.Run(Seconds(200));
  const int dark = net.endpoints[0].probes;
  const int refusing = net.endpoints[1].probes;
  net.Run(Seconds(120));
  EXPECT_LE(net.endpoints[0].probes - dark, 12);
  EXPECT_LE(net.endpoints[1].probes - refusing, 2);
  EXPECT_EQ(net.record.unresponsive(), EndpointFlags(0b01));
  net.endpoints[0].drops_packets = false;
  net.Run(ProbeRecord::kProbeIntervalMax + Seconds(1));
  EXPECT_TRUE(net.record.unresponsive().none());
}

TEST(ProbeRecord, ReturnsToANearEndpointOnlyOnceItHasStayedHealthy) {
  ProbedNetwork net({1, 80, 10});
  net.Run(Seconds(1));
  net.endpoints[0].drops_packets = true;
  net.TimeUntilUnreachable(0);
  EXPECT_LT(net.record.Distance(2), net.record.Distance(1));
  EXPECT_EQ(net.record.FindNearer(1, net.now), 2U);
  net.endpoints[0].drops_packets = false;
  net.Run(ProbeRecord::kHealthyFor - Seconds(1));
  EXPECT_EQ(net.record.FindNearer(2, net.now), std::nullopt);
  net.Run(Seconds(2));
  EXPECT_EQ(net.record.FindNearer(2, net.now), 0U);
  net.record.OnNoLeader(0, net.now);
  EXPECT_EQ(net.record.FindNearer(2, net.now), std::nullopt);
}

TEST(ProbeRecord, LeavesAnEndpointThatHasBecomeSlowWithinAMinute) {
  ProbedNetwork net({1, 10});
  net.Run(Seconds(1));
  net.endpoints[0].round_trip = Milliseconds(100);
  net.Run(ProbeRecord::kMeasureEvery + Seconds(1));
  EXPECT_EQ(net.record.FindNearer(0, net.now), 1U);
}

TEST(ProbeRecord, OneSwitchNeverLeadsToAnother) {
  const uint64_t seed = testing::UnitTest::GetInstance()->random_seed();
  SCOPED_TRACE(testing::Message() << "--gtest_random_seed=" << seed);
  base::Rng rng(seed);
  for (int round = 0; round < 100; ++round) {
    std::vector<double> round_trips(5);
    for (double& ms : round_trips) ms = static_cast<double>(1 + rng.Below(rng.OneIn(2) ? 9 : 250));
    ProbedNetwork net(round_trips, rng.Next());
    net.Run(Seconds(2));
    const size_t first = rng.Below(round_trips.size());
    const size_t chosen = net.record.FindNearer(first, net.now).value_or(first);
    EXPECT_LE(round_trips[chosen], std::ranges::min(round_trips) * 1.25 + 5);
    EXPECT_EQ(net.record.FindNearer(chosen, net.now), std::nullopt);
  }
}

TEST(ReturnTimer, WaitsLongerWhileReturnsFailAndSpreadsClients) {
  std::set<int64_t> first_waits;
  for (uint64_t seed = 0; seed < 20; ++seed) {
    base::Rng rng(seed);
    ReturnTimer timer;
    absl::Duration now = Seconds(1);
    ASSERT_TRUE(timer.Due(now));
    const auto leave_and_return = [&] {
      const absl::Duration left = now;
      timer.OnLeft(now, rng);
      while (!timer.Due(now)) now += Seconds(1);
      timer.OnMoved(now);
      return absl::ToInt64Seconds(now - left);
    };
    for (const int64_t least : {30, 30, 60, 120, 240, 240}) {
      const int64_t wait = leave_and_return();
      EXPECT_GE(wait, least);
      EXPECT_LE(wait, least * 3 / 2);
    }
    now += ReturnTimer::kSettledAfter;
    first_waits.insert(leave_and_return());
  }
  EXPECT_LE(*first_waits.rbegin(), 45);
  EXPECT_GT(first_waits.size(), 5U);
}

}  // namespace
}  // namespace holdfast::internal
