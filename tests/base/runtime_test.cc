// Tests the runtime's workers, alarms, timers and pools in virtual time. Each case runs with many
// different thread schedules.
#include "base/runtime.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <list>
#include <mutex>
#include <string>
#include <vector>

#include "base/pool.h"
#include "base/timer.h"
#include "tests/base/simulated_runtime.h"

namespace holdfast::base {
namespace {

using absl::Milliseconds;
using absl::Seconds;
using ::testing::ElementsAre;

// The parameter is the seed.
class RuntimeTest : public ::testing::TestWithParam<uint64_t> {
 protected:
  int64_t elapsed_ms() const { return absl::ToInt64Milliseconds(runtime_.Now() - begin_); }
  Runtime::Task Sleeper(absl::Duration duration) {
    return [this, duration] {
      runtime_.Sleep(duration);
      times_.push_back(elapsed_ms());
    };
  }

  std::vector<int64_t> times_;
  SimulatedRuntime runtime_{GetParam()};
  const absl::Duration begin_ = runtime_.Now();
};

TEST_P(RuntimeTest, ATaskThatBlocksHoldsUpNoOtherAndIdleWorkersEnd) {
  for (int i = 0; i < 20; ++i) runtime_.Run("test", Sleeper(Seconds(1)));
  runtime_.Sleep(Seconds(2));
  EXPECT_EQ(times_, std::vector<int64_t>(20, 1000));
  EXPECT_EQ(runtime_.threads(), 21U);
  // A steady trickle of work keeps one worker alive, instead of rotating through all of them.
  const Ticker ticker(&runtime_, Milliseconds(10), [] {});
  runtime_.Sleep(2 * Runtime::kWorkerIdleMax + Milliseconds(1));
  EXPECT_EQ(runtime_.threads(), 2U) << "a worker, and the alarm thread";
}

TEST_P(RuntimeTest, WithoutThreadsTasksWaitAndNoneIsLost) {
  runtime_.LimitThreads(3);  // One of them is the alarm thread.
  for (int i = 0; i < 5; ++i) runtime_.Run("test", Sleeper(Seconds(1)));
  runtime_.Sleep(Seconds(4));
  EXPECT_THAT(times_, ElementsAre(1000, 1000, 2000, 2000, 3000));
}

TEST_P(RuntimeTest, AThreadThatTheSystemRefusesRunsOnAWorker) {
  runtime_.LimitThreads(2);
  runtime_.Run("test", Sleeper(Seconds(1)));
  runtime_.Sleep(Milliseconds(1));
  Thread thread;
  thread.Start(&runtime_, "test", Sleeper(Seconds(1)));
  runtime_.Run("test", Sleeper(Seconds(1)));
  thread.Join();
  runtime_.Sleep(Seconds(2));
  EXPECT_THAT(times_, ElementsAre(1000, 2000, ::testing::Le(3020)));
}

TEST_P(RuntimeTest, TimersThatAreDueTogetherShareThreads) {
  int runs = 0;
  std::list<Ticker> tickers;
  for (int i = 0; i < 20; ++i) tickers.emplace_back(&runtime_, Seconds(20), [&runs] { ++runs; });
  for (int i = 0; i < 1000; ++i) runtime_.RunAfter(Seconds(20), [&runs] { ++runs; });
  runtime_.Sleep(Seconds(21));
  EXPECT_EQ(runs, 1040);
  EXPECT_EQ(runtime_.threads(), 2U);
}

TEST_P(RuntimeTest, ATimerWaitsOnlyBrieflyForAWorkerThatBlocks) {
  const Ticker ticker(&runtime_, Seconds(10), [this] { times_.push_back(elapsed_ms()); });
  runtime_.Sleep(Seconds(9));
  runtime_.Run("test", Sleeper(Seconds(3)));
  runtime_.Sleep(Seconds(4));
  EXPECT_THAT(times_, ElementsAre(0, 10'020, 12'000));
}

TEST_P(RuntimeTest, AlarmsRunOnTimeUnlessTheyAreCancelled) {
  const auto after = [this](int64_t ms) {
    return runtime_.RunAfter(Milliseconds(ms), [this] { times_.push_back(elapsed_ms()); });
  };
  const Runtime::Alarm late = after(300);
  runtime_.Sleep(Milliseconds(1));
  after(99);
  EXPECT_TRUE(runtime_.Cancel(after(50)));
  runtime_.Sleep(Seconds(1));
  EXPECT_THAT(times_, ElementsAre(100, 300));
  EXPECT_FALSE(runtime_.Cancel(late));
}

TEST_P(RuntimeTest, AWaitEndsAtItsSignalOrItsTimeout) {
  std::mutex mutex;
  SteadyCondVar changed;
  bool done = false;
  runtime_.RunAfter(Seconds(3), [&] {
    const std::lock_guard lock(mutex);
    done = true;
    changed.Signal();
  });
  std::unique_lock lock(mutex);
  EXPECT_FALSE(changed.WaitFor(&lock, Seconds(2), [&] { return done; }));
  EXPECT_EQ(elapsed_ms(), 2000);
  EXPECT_TRUE(changed.WaitFor(&lock, Seconds(2), [&] { return done; }));
  EXPECT_EQ(elapsed_ms(), 3000);
}

TEST_P(RuntimeTest, ATickerPausesAfterEachTickAndStopWaitsForTheLast) {
  Ticker ticker(&runtime_, Milliseconds(100), [this] { Sleeper(Milliseconds(10))(); });
  runtime_.Sleep(Milliseconds(225));
  ticker.Stop();
  EXPECT_EQ(elapsed_ms(), 230);
  ticker.Wake();
  runtime_.Sleep(Seconds(1));
  EXPECT_THAT(times_, ElementsAre(10, 120, 230));
}

TEST_P(RuntimeTest, EveryWakeOfATimerIsFollowedByARunAndRunsNeverOverlap) {
  const auto a_moment = [this] { return Milliseconds(runtime_.Random() % 4); };
  int wakes = 0;
  int seen = 0;
  bool running = false;
  Timer timer(&runtime_, [&] {
    EXPECT_FALSE(std::exchange(running, true));
    seen = wakes;
    runtime_.Sleep(a_moment());
    running = false;
    return runtime_.Random() % 2 == 0 ? Timer::kUntilWoken : 5 * a_moment();
  });
  for (int round = 0; round < 50; ++round) {
    for (int i = 0; i < 3; ++i) {
      runtime_.Sleep(a_moment());
      ++wakes;
      timer.Wake();
    }
    runtime_.Sleep(Milliseconds(4));  // Longer than a run.
    ASSERT_EQ(seen, wakes);
  }
}

TEST_P(RuntimeTest, APoolKeepsItsLimitsAndUsesEveryThreadThatItMay) {
  constexpr int kThreads = 3;
  constexpr int kPerCaller = 2;
  constexpr int kWaiting = 4;
  struct Caller {
    int accepted = 0;
    int running = 0;
  };
  std::vector<Caller> callers(3);
  Pool pool(&runtime_, "test", kThreads, kWaiting, kPerCaller);
  for (int step = 0; step < 200; ++step) {
    const size_t number = runtime_.Random() % callers.size();
    Caller& caller = callers[number];
    const auto job = [&] {
      EXPECT_LE(++caller.running, kPerCaller);
      runtime_.Sleep(Milliseconds(1 + runtime_.Random() % 6));
      --caller.running;
      --caller.accepted;
    };
    const bool has_capacity = caller.accepted < kPerCaller + kWaiting;
    ASSERT_EQ(pool.TryPost(job, std::to_string(number)),
              has_capacity ? Pool::PostResult::kAccepted : Pool::PostResult::kFull);
    caller.accepted += has_capacity ? 1 : 0;
    runtime_.Sleep(absl::Microseconds(1001));  // No job ends at such a time.
    int running = 0;
    int may_run = 0;
    for (const Caller& one : callers) {
      running += one.running;
      may_run += std::min(one.accepted, kPerCaller);
    }
    ASSERT_EQ(running, std::min(may_run, kThreads));
  }
  pool.Stop();
  for (const Caller& one : callers) EXPECT_EQ(one.accepted, 0);
  EXPECT_EQ(pool.TryPost([] {}), Pool::PostResult::kStopped);
}

TEST_P(RuntimeTest, APoolServesItsCallersRoundRobin) {
  std::string order;
  Pool pool(&runtime_, "test", 1, 10);
  for (const char name : std::string("aaabbc")) {
    EXPECT_EQ(pool.TryPost([&order, name] { order += name; }, std::string(1, name)),
              Pool::PostResult::kAccepted);
  }
  pool.Stop();
  EXPECT_EQ(order, "abcaba");
}

INSTANTIATE_TEST_SUITE_P(Seeds, RuntimeTest, ::testing::Range<uint64_t>(0, 20));

TEST(RuntimeDeathTest, AProcessWhoseWorkersWaitForThreadsThatItCannotGetExits) {
  const auto starve = [] {
    SimulatedRuntime runtime(1);
    runtime.LimitThreads(2);
    runtime.Run("test", [&runtime] {
      Pool inner(&runtime, "test", 1, 0);
      if (inner.TryPost([] {}) == Pool::PostResult::kAccepted) inner.Stop();
    });
    runtime.Sleep(Runtime::kStarvedMax + Seconds(1));
  };
  EXPECT_EXIT(starve(), ::testing::ExitedWithCode(1), "");
}

std::string OrderOfThreads(uint64_t seed) {
  std::string order;
  SimulatedRuntime runtime(seed);
  std::list<Thread> threads;
  for (const char name : std::string("abcd")) {
    threads.emplace_back().Start(&runtime, "test", [&runtime, &order, name] {
      for (int i = 0; i < 5; ++i) {
        runtime.Sleep(Seconds(1));
        order += name;
      }
    });
  }
  threads.clear();
  return order;
}

TEST(SimulatedRuntime, TheSeedAloneDecidesTheOrderOfThreads) {
  EXPECT_EQ(OrderOfThreads(1).size(), 20U);
  EXPECT_EQ(OrderOfThreads(1), OrderOfThreads(1));
  EXPECT_NE(OrderOfThreads(1), OrderOfThreads(2));
}

}  // namespace
}  // namespace holdfast::base
