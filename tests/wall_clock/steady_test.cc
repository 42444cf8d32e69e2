// Tests that no timed wait depends on the wall clock. This covers Holdfast's own waits and, in
// Holdfast's programs, those of Abseil and gRPC.
//
// With the clock an hour ahead, a sleep until a wall-clock time would last that hour, as it does
// after the clock is set back. With the clock an hour behind, it would end at once, as it does
// after the clock is set forward.
#include "base/steady.h"

#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <fstream>
#include <functional>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include <fmt/format.h>
#include <grpcpp/alarm.h>
#include <grpcpp/completion_queue.h>
#include <gtest/gtest.h>

#include "absl/synchronization/mutex.h"
#include "base/bounded_queue.h"
#include "bench/cluster/wall_clock.h"
#include "client/call/rpc.h"
#include "tests/eventually.h"

namespace holdfast {
namespace {

using base::SteadyCondVar;

constexpr int64_t kHour = 3600;
constexpr absl::Duration kSoon = absl::Milliseconds(20);
constexpr absl::Duration kLong = absl::Minutes(30);

// One way to wait with a timeout. `wait` returns true if it was woken, and false if it timed out.
struct Sleep {
  std::function<bool(absl::Duration)> wait;
  std::function<void()> wake;
};

bool Sleeps(pid_t thread) {
  std::string id, name, state;
  std::ifstream(fmt::format("/proc/self/task/{}/stat", thread)) >> id >> name >> state;
  return state == "S";
}

class SteadyWait : public ::testing::TestWithParam<int64_t> {
 protected:
  ~SteadyWait() override { holdfast_test_set_wall_ahead(0); }

  // Checks that a short wait times out, and that a long one ends only when it is woken.
  void Check(const Sleep& sleep) {
    holdfast_test_set_wall_ahead(GetParam());
    std::atomic<bool> over = false;
    std::thread sleeper([&] {
      EXPECT_FALSE(sleep.wait(kSoon));
      over = true;
    });
    EXPECT_TRUE(Eventually([&] { return over.load(); }, absl::Seconds(20)));
    if (!over) sleep.wake();
    sleeper.join();

    std::atomic<pid_t> id = 0;
    over = false;
    std::thread long_sleeper([&] {
      id = gettid();
      EXPECT_TRUE(sleep.wait(kLong));
      over = true;
    });
    EXPECT_TRUE(Eventually([&] { return over || (id != 0 && Sleeps(id)); }));
    EXPECT_FALSE(over);
    sleep.wake();
    long_sleeper.join();
  }
};

INSTANTIATE_TEST_SUITE_P(AheadAndBehind, SteadyWait, ::testing::Values(kHour, -kHour));

// Returns a Sleep on a condition variable. `over` waits once, and returns whether it timed out.
template <class CondVar, class Over>
Sleep SleepOn(CondVar* changed, absl::Mutex* mutex, bool* woken, Over over) {
  return {.wait =
              [=](absl::Duration timeout) {
                absl::MutexLock lock(mutex);
                while (!*woken) {
                  if (over(timeout)) return *woken;
                }
                return true;
              },
          .wake =
              [=] {
                absl::MutexLock lock(mutex);
                *woken = true;
                changed->Signal();
              }};
}

TEST_P(SteadyWait, OfASteadyCondVar) {
  absl::Mutex mutex;
  SteadyCondVar changed;
  bool woken = false;
  Check(SleepOn(&changed, &mutex, &woken, [&](absl::Duration timeout) {
    mutex.AssertHeld();
    return !changed.WaitFor(&mutex, timeout);
  }));
}

TEST_P(SteadyWait, OfABoundedQueue) {
  base::BoundedQueue<int> queue(100);
  Check({.wait = [&](absl::Duration timeout) { return !queue.DrainFor(timeout).empty(); },
         .wake = [&] { queue.Push(1); }});
}

TEST_P(SteadyWait, OfAbseilsCondVar) {
  absl::Mutex mutex;
  absl::CondVar changed;
  bool woken = false;
  Check(SleepOn(&changed, &mutex, &woken,
                [&](absl::Duration timeout) { return changed.WaitWithTimeout(&mutex, timeout); }));
}

TEST_P(SteadyWait, OfAbseilsMutex) {
  absl::Mutex mutex;
  bool woken = false;
  Check({.wait =
             [&](absl::Duration timeout) {
               absl::MutexLock lock(&mutex);
               return mutex.AwaitWithTimeout(absl::Condition(&woken), timeout);
             },
         .wake =
             [&] {
               absl::MutexLock lock(&mutex);
               woken = true;
             }});
}

// gRPC's deadlines, keepalives and reconnects use the same kind of timer as this alarm.
TEST_P(SteadyWait, OfGrpcsTimers) {
  grpc::CompletionQueue queue;
  std::unique_ptr<grpc::Alarm> alarm;
  std::atomic<grpc::Alarm*> set = nullptr;
  Check({.wait =
             [&](absl::Duration timeout) {
               alarm = std::make_unique<grpc::Alarm>();
               alarm->Set(&queue,
                          gpr_time_from_millis(absl::ToInt64Milliseconds(timeout), GPR_TIMESPAN),
                          nullptr);
               set = alarm.get();
               void* tag = nullptr;
               bool in_time = false;
               EXPECT_TRUE(queue.Next(&tag, &in_time));
               set = nullptr;
               return !in_time;
             },
         .wake =
             [&] {
               EXPECT_TRUE(Eventually([&] { return set.load() != nullptr; }));
               set.load()->Cancel();
             }});
  queue.Shutdown();
}

TEST(SteadyCondVar, WakesEverybodyWhoWaits) {
  absl::Mutex mutex;
  SteadyCondVar changed;
  bool open = false;
  constexpr int kSleepers = 8;
  std::vector<std::thread> sleepers;
  sleepers.reserve(kSleepers);
  for (int i = 0; i < kSleepers; ++i) {
    sleepers.emplace_back([&] {
      absl::MutexLock lock(&mutex);
      while (!open) changed.Wait(&mutex);
    });
  }
  {
    absl::MutexLock lock(&mutex);
    open = true;
    changed.SignalAll();
  }
  for (std::thread& sleeper : sleepers) sleeper.join();
}

TEST(SteadyCondVar, LosesNoSignalBetweenTwoWhoTakeTurns) {
  absl::Mutex mutex;
  SteadyCondVar changed;
  constexpr int kTurns = 20'000;
  int turn = 0;
  const auto play = [&](int me) {
    absl::MutexLock lock(&mutex);
    while (turn < kTurns) {
      if (turn % 2 == me) {
        ++turn;
        changed.Signal();
      } else {
        changed.Wait(&mutex);
      }
    }
    changed.Signal();
  };
  std::thread other(play, 1);
  play(0);
  other.join();
  EXPECT_EQ(turn, kTurns);
}

// Exits with the errno that is left after this thread has waited for a mutex behind another thread.
[[noreturn]] void WaitBehindAnotherThread() {
  absl::Mutex mutex;
  const bool never = false;
  std::atomic<pid_t> first = 0;
  const std::thread waiter([&] {
    const absl::MutexLock lock(&mutex);
    first = gettid();
    mutex.Await(absl::Condition(&never));
  });
  if (!Eventually([&] { return first != 0 && Sleeps(first); })) _exit(0);
  const absl::MutexLock lock(&mutex);
  errno = EINPROGRESS;
  mutex.AwaitWithDeadline(absl::Condition(&never), absl::InfinitePast());
  _exit(errno);
}

// gRPC 1.51 locks a mutex after connect(), and only then reads errno.
TEST(AbseilMutexDeathTest, TheFirstContentionKeepsErrnoOnceAChannelExists) {
  if (ABSL_LTS_RELEASE_VERSION != 20220623) GTEST_SKIP() << "Later releases of gRPC save errno.";
  GTEST_FLAG_SET(death_test_style, "threadsafe");  // In a new process, no thread has waited yet.
  EXPECT_EXIT(
      {
        const auto channel = internal::MakeChannel({.name = "unused", .target = "unix:unused"});
        WaitBehindAnotherThread();
      },
      ::testing::ExitedWithCode(EINPROGRESS), "");
}

TEST(SteadyNow, IgnoresTheWallClock) {
  const absl::Duration before = base::SteadyNow();
  holdfast_test_set_wall_ahead(-kHour);
  const absl::Duration behind = base::SteadyNow();
  holdfast_test_set_wall_ahead(kHour);
  const absl::Duration ahead = base::SteadyNow();
  holdfast_test_set_wall_ahead(0);
  EXPECT_LE(before, behind);
  EXPECT_LE(behind, ahead);
  EXPECT_LT(ahead - before, absl::Seconds(kHour));
}

}  // namespace
}  // namespace holdfast
