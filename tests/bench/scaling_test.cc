// The fitted costs, and the model: formulas against the simulation, and both against what must be
// so.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "bench/scaling/fan_out_model.h"
#include "bench/scaling/scale_model.h"
#include "bench/scaling/scale_parameters.h"
#include "bench/scaling/scale_simulation.h"
#include "bench/scaling/stage_cost.h"

namespace holdfast::bench {
namespace {

using testing::DoubleNear;
using testing::HasSubstr;

// ---------------------------------------------------------------- fitting

TEST(FitTest, ALineIsFoundAndNothingIsBelowZero) {
  const Line line = FitLine({{1, 107}, {0.1, 17}, {0.01, 8}});
  EXPECT_THAT(line.op, DoubleNear(7, 1e-6));
  EXPECT_THAT(line.batch, DoubleNear(100, 1e-6));
  const Line falling = FitLine({{1, 5}, {0.1, 10}});
  EXPECT_EQ(falling.batch, 0);
  EXPECT_GT(falling.op, 0);
  const Line through_zero = FitLine({{1, 100}, {0.5, 20}});
  EXPECT_EQ(through_zero.op, 0);
  EXPECT_GT(through_zero.batch, 0);
  EXPECT_EQ(FitLine({{0.5, 3}}).op, 3);
  EXPECT_EQ(FitLine({}).op, 0);
}

StagePoint PointWith(const std::string& workload, double batch) {
  StagePoint point{
      .workload = workload, .transport = "unary", .clients = 100, .value_bytes = 256, .rate = 1000};
  point.bench_cpu_us = 20;
  for (const bool leader : {true, false, false}) {
    MemberUse member{
        .leader = leader, .fsyncs = 1 / batch, .fsync_us = 300, .entries_per_fsync = batch};
    member.stages["grpc"].cpu_us = (leader ? 30 : 3) + (leader ? 90 : 30) / batch;
    member.stages["raft"] = {.cpu_us = 2 + 60 / batch, .waits = 1 / batch};
    member.stages["log"].cpu_us = 1 + 100 / batch;
    member.stages["apply"].cpu_us = 6 + 40 / batch;
    point.members.push_back(member);
  }
  return point;
}

TEST(FitTest, RoundsOfGetsCountWhicheverThreadRunsThem) {
  std::vector<StagePoint> points = {PointWith("put", 1), PointWith("get", 1), PointWith("get", 50)};
  const double expected = FitParameters(points)->unary_get.receive.batch_us;
  for (StagePoint& point : points) {
    for (MemberUse& member : point.members) {
      std::swap(member.stages["raft"].waits, member.stages["grpc"].waits);
    }
  }
  EXPECT_THAT(expected, DoubleNear(30, 1e-6));
  EXPECT_EQ(FitParameters(points)->unary_get.receive.batch_us, expected);
}

TEST(FitTest, CostsComeOutOfPointsThatWereMadeOfThem) {
  std::vector<StagePoint> points;
  for (const std::string workload : {"put", "get"}) {
    for (const double batch : {1.0, 10.0, 50.0}) points.push_back(PointWith(workload, batch));
  }
  const auto fitted = FitParameters(points);
  ASSERT_TRUE(fitted.ok()) << fitted.status();
  const PathCosts& put = fitted->unary_put;
  EXPECT_THAT(put.log.op_us, DoubleNear(1, 0.01));
  EXPECT_THAT(put.log.batch_us, DoubleNear(100, 0.1));
  EXPECT_THAT(put.apply.op_us, DoubleNear(6, 0.01));
  EXPECT_THAT(put.receive.op_us, DoubleNear(3, 0.01));
  EXPECT_THAT(put.receive.batch_us, DoubleNear(30, 0.1));
  // What the leader does beyond sending to two: half before, half behind.
  EXPECT_THAT(put.door.op_us, DoubleNear(12, 0.05));
  EXPECT_THAT(put.answer.op_us, DoubleNear(12, 0.05));
  EXPECT_THAT(put.client.op_us, DoubleNear(20, 0.01));
  // The wait alone: 300 us, of which 100 and one for each entry were the thread's own.
  EXPECT_THAT(fitted->fsync_us, DoubleNear(150, 60));
  EXPECT_TRUE(absl::IsInvalidArgument(FitParameters({PointWith("put", 1)}).status()));
}

// ---------------------------------------------------------------- the model

PathCosts SomeCosts() {
  return {.client = {.op_us = 20},
          .door = {.op_us = 10},
          .raft = {.batch_us = 15, .op_us = 1},
          .send = {.batch_us = 30, .op_us = 1},
          .receive = {.batch_us = 30, .op_us = 1},
          .follower_raft = {.batch_us = 20, .op_us = 0.5},
          .log = {.batch_us = 40, .op_us = 0.6},
          .apply = {.batch_us = 30, .op_us = 5},
          .answer = {.op_us = 10},
          .store = {.op_us = 2}};
}

LoadModel Callers(int callers, bool read = false, bool batched = false) {
  return {.read = read, .batched = batched, .streams = 4, .callers = callers};
}

struct Situation {
  double cores, fsync_us, rtt_us;
  int callers;
  bool read, batched;
};

std::vector<Situation> Situations() {
  std::vector<Situation> all;
  for (const double cores : {2.0, 8.0}) {
    for (const double rtt_us : {100.0, 1000.0, 30'000.0}) {
      for (const int callers : {1, 30, 1000}) {
        for (const bool read : {false, true}) {
          for (const bool batched : {false, true}) {
            all.push_back({cores, 100, rtt_us, callers, read, batched});
          }
        }
      }
    }
  }
  return all;
}

TEST(ScaleModelTest, FormulasAndSimulationAgree) {
  double worst = 1;
  for (const Situation& s : Situations()) {
    const ClusterModel cluster = EvenCluster(3, s.cores, s.fsync_us, s.rtt_us);
    const LoadModel load = Callers(s.callers, s.read, s.batched);
    const double formula = Predict(SomeCosts(), cluster, load).rate;
    const SimulationResult played = Simulate(SomeCosts(), cluster, load, 20'000, 1);
    const double ratio = formula / played.rate;
    worst = std::max({worst, ratio, 1 / ratio});
    // Within a few per cent where nothing waits for anything else.
    const double bound = s.callers == 1 ? 1.1 : 2.0;
    EXPECT_LT(ratio, bound) << s.cores << " cores, " << s.rtt_us << " us, " << s.callers
                            << (s.read ? " gets" : " puts") << (s.batched ? " batched" : "");
    EXPECT_GT(ratio, 1 / bound) << s.cores << " cores, " << s.rtt_us << " us, " << s.callers
                                << (s.read ? " gets" : " puts") << (s.batched ? " batched" : "");
  }
  RecordProperty("worst_ratio", std::to_string(worst));
}

TEST(ScaleModelTest, OneCallerAloneWaitsForItsOwnStagesOnly) {
  const ClusterModel cluster = EvenCluster(3, 8, 100, 1000);
  // client, door, turn, message, its way, receipt, turn, log, disk, turn, apply, answer, own way.
  const double sum = 20 + 10 + 16 + 31 + 1000 + 31 + 20.5 + 40.6 + 100 + 16 + 35 + 10 + 1000;
  EXPECT_THAT(Simulate(SomeCosts(), cluster, Callers(1), 1000, 1).mean_us,
              DoubleNear(sum, 0.05 * sum));
  EXPECT_THAT(Predict(SomeCosts(), cluster, Callers(1)).mean_us, DoubleNear(sum, 0.05 * sum));
}

TEST(ScaleModelTest, ABetterMachineIsNeverSlower) {
  for (const bool batched : {false, true}) {
    for (const int callers : {1, 100, 2000}) {
      const LoadModel load = Callers(callers, false, batched);
      double before = 0;
      for (const double fsync_us : {10'000.0, 1000.0, 100.0, 20.0, 1.0}) {
        const double rate = Predict(SomeCosts(), EvenCluster(3, 4, fsync_us, 100), load).rate;
        EXPECT_GE(rate, before * 0.999) << "fsync " << fsync_us << ", " << callers;
        before = rate;
      }
      before = 0;
      for (const double cores : {1, 2, 4, 8, 16, 64}) {
        const double rate = Predict(SomeCosts(), EvenCluster(3, cores, 100, 100), load).rate;
        EXPECT_GE(rate, before * 0.999) << cores << " cores, " << callers;
        before = rate;
      }
      before = 0;
      for (const double rtt_us : {80'000.0, 30'000.0, 1000.0, 100.0}) {
        const double rate = Predict(SomeCosts(), EvenCluster(3, 4, 100, rtt_us), load).rate;
        EXPECT_GE(rate, before * 0.999) << rtt_us << " us, " << callers;
        before = rate;
      }
    }
  }
}

TEST(ScaleModelTest, WhatComesAlsoGoesAndASeedIsARun) {
  const ClusterModel cluster = EvenCluster(5, 2, 200, 500);
  for (const bool read : {false, true}) {
    const LoadModel load = Callers(50, read, true);
    const SimulationResult one = Simulate(SomeCosts(), cluster, load, 10'000, 7);
    EXPECT_EQ(one.arrivals, 10'000u);
    EXPECT_EQ(one.completions, one.arrivals);
    EXPECT_EQ(one.p99_us, Simulate(SomeCosts(), cluster, load, 10'000, 7).p99_us);
    EXPECT_NE(one.mean_us, Simulate(SomeCosts(), cluster, load, 10'000, 8).mean_us);
    EXPECT_LE(one.p50_us, one.p99_us);
    EXPECT_LE(one.p99_us, one.p999_us);
    // Little: what is under way is the rate times its time.
    EXPECT_THAT(one.rate * one.mean_us / 1e6, DoubleNear(50, 5));
  }
}

TEST(ScaleModelTest, TheSlowestOfThreeDoesNotHoldUpAWrite) {
  ClusterModel near = EvenCluster(3, 8, 100, 1000);
  ClusterModel one_far = near;
  one_far.rtt_us[0][2] = 80'000;
  EXPECT_THAT(Predict(SomeCosts(), one_far, Callers(1)).mean_us,
              DoubleNear(Predict(SomeCosts(), near, Callers(1)).mean_us, 1));
  EXPECT_LT(Simulate(SomeCosts(), one_far, Callers(1), 500, 1).mean_us, 4000);
  one_far.rtt_us[0][1] = 80'000;
  EXPECT_GT(Predict(SomeCosts(), one_far, Callers(1)).mean_us, 80'000);
  EXPECT_GT(Simulate(SomeCosts(), one_far, Callers(1), 500, 1).mean_us, 80'000);
}

TEST(ScaleModelTest, TheLowestCeilingIsNamed) {
  PathCosts costs = SomeCosts();
  costs.apply.op_us = 50;
  const Prediction slow_apply = Predict(costs, EvenCluster(3, 64, 20, 100), Callers(20'000));
  EXPECT_EQ(slow_apply.limit, "apply thread");
  EXPECT_THAT(slow_apply.resources.front().ceiling, DoubleNear(20'000, 1));
  EXPECT_EQ(Predict(SomeCosts(), EvenCluster(3, 1, 20, 100), Callers(20'000)).limit,
            "cores of the leader");
  EXPECT_EQ(Predict(SomeCosts(), EvenCluster(3, 64, 20, 80'000), Callers(10)).limit, "callers");
  LoadModel large = Callers(20'000);
  large.value_bytes = 1 << 20;
  EXPECT_THAT(Predict(SomeCosts(), EvenCluster(3, 64, 20, 100), large).limit, HasSubstr("disk"));
  // A learner is one more copy out of the leader.
  ClusterModel fed = EvenCluster(3, 2, 100, 100);
  const double before = Predict(SomeCosts(), fed, Callers(5000)).rate;
  fed.learners = 40;
  EXPECT_LT(Predict(SomeCosts(), fed, Callers(5000)).rate, before * 0.8);
}

// ---------------------------------------------------------------- crowds

TEST(FanOutTest, TheScarcestSetsTheNumberOfMembers) {
  const CrowdCosts costs{.event_us = 10, .mark_us = 10, .client_bytes = 50'000};
  const FanOut quiet = FanOutOf(costs, {.clients = 100'000, .changes_a_second = 0},
                                {.cores = 4, .busy = 0.5, .memory_bytes = 1e9});
  EXPECT_EQ(quiet.limit, "memory");
  EXPECT_EQ(quiet.members, 5);
  const FanOut busy = FanOutOf(costs, {.clients = 100'000, .changes_a_second = 99},
                               {.cores = 4, .busy = 0.5, .memory_bytes = 1e12});
  EXPECT_EQ(busy.limit, "cores");
  EXPECT_THAT(busy.a_member, DoubleNear(2000, 1e-6));
  EXPECT_EQ(busy.members, 50);
  EXPECT_THAT(busy.cores_used, DoubleNear(2, 1e-6));
}

StormModel SmallStorm(double copy_bytes) {
  StormModel storm;
  storm.clients = 3000;
  storm.members = 3;
  storm.beat = absl::Seconds(10);
  storm.classes = {{{.share = 0.1, .copy_bytes = copy_bytes},
                    {.share = 0.6, .copy_bytes = copy_bytes},
                    {.share = 0.3, .copy_bytes = copy_bytes}}};
  return storm;
}

TEST(StormTest, AllAreBackWithinTheBeatWhenTheyCanGoOn) {
  const StormResult result = Storm({}, SmallStorm(0), 1);
  EXPECT_EQ(result.live, 3000u);
  EXPECT_EQ(result.asked, 3000u);
  EXPECT_LT(result.together.all, 11);
  EXPECT_EQ(result.live_at.back(), 3000);
}

TEST(StormTest, WholeCopiesAreRationedAuthFirstAndNobodyIsLost) {
  const StormResult result = Storm({}, SmallStorm(4e6), 1);
  EXPECT_EQ(result.live, 3000u);
  EXPECT_GT(result.asked, 3000u);
  // 12 GB at 128 MiB/s from each of three.
  EXPECT_GT(result.together.all, 12e9 / 3 / (128 << 20));
  EXPECT_LT(result.of_class[0].all, result.of_class[1].all);
  EXPECT_LT(result.of_class[1].all, result.of_class[2].all);
  EXPECT_EQ(result.together.all, Storm({}, SmallStorm(4e6), 1).together.all);
}

TEST(StormTest, AMemberTakesOnNoMoreThanItsAdmissionLets) {
  StormModel storm = SmallStorm(0);
  storm.beat = absl::Seconds(2);
  storm.limits.resumes_per_second = 100;
  const StormResult result = Storm({}, storm, 1);
  EXPECT_EQ(result.live, 3000u);
  EXPECT_GT(result.asked, 3000u);
  // A second's worth at once, then 100 a second at each of three.
  EXPECT_GT(result.together.all, 8);
}

}  // namespace
}  // namespace holdfast::bench
