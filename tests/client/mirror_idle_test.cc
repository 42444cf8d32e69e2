// Tests how often the mirrors of a client wake up while nothing changes.
#include <future>
#include <string>
#include <vector>

#include <gtest/gtest.h>

#include "tests/client/accept_fixture.h"

namespace holdfast::test {
namespace {

class IdleMirrors : public AcceptTest {
 protected:
  uint64_t TimersIn(absl::Duration time) {
    const uint64_t before = scheduler_->timers_set();
    scheduler_->Advance(time);
    return scheduler_->timers_set() - before;
  }
};

TEST_F(IdleMirrors, SetOneTimerASecondForAllPrefixes) {
  store_.clear();
  Open({{"/a/", Policy::FailStatic()},
        {"/b/", Policy::FailStatic()},
        {"/c/", Policy::FailStatic()}});
  scheduler_->Advance(absl::Seconds(10));
  EXPECT_EQ(TimersIn(absl::Minutes(1)), 60U);
  EXPECT_TRUE(mirror("/c/").status().fresh.Within(absl::Seconds(2)));
}

// Whatever looks at the age of a fail-closed mirror reads the clock, as an update of its link does.
TEST_F(IdleMirrors, WorkInProportionToTheirPrefixes) {
  store_.clear();
  const auto samples_with = [this](int count) {
    std::vector<PrefixOptions> prefixes;
    for (int i = 0; i < count; ++i)
      prefixes.push_back({"/" + std::to_string(i) + "/", Policy::FailClosedAfter(absl::Hours(1))});
    Open(prefixes);
    scheduler_->Advance(absl::Seconds(10));
    const uint64_t before = CountedClock::samples;
    scheduler_->Advance(absl::Seconds(10));
    const uint64_t samples = CountedClock::samples - before;
    Close();
    return samples;
  };
  const uint64_t of_few = samples_with(2);
  EXPECT_GT(of_few, 0U);
  EXPECT_LT(samples_with(20), 12 * of_few);
}

TEST_F(IdleMirrors, TickOftenOnlyWhileTheyRejectAChange) {
  Begin();
  scheduler_->Advance(absl::Seconds(10));
  Commit({{"/a/file", ValueOfSize(100'000)}});
  EXPECT_GE(TimersIn(absl::Seconds(10)), 40U);
  Accept();
  ASSERT_TRUE(ServesNewestAfterPoll());
  scheduler_->Advance(absl::Seconds(10));
  EXPECT_EQ(TimersIn(absl::Seconds(10)), 10U);
}

TEST(ThreadSchedulerTickets, ADroppedTaskIsFreedWithoutRunningOrWaiting) {
  internal::ThreadScheduler scheduler;
  std::promise<void> freed;
  bool has_run = false;
  scheduler.Post([&] {
    const std::shared_ptr<void> witness(nullptr, [&](void*) { freed.set_value(); });
    const auto ticket = scheduler.AtUnlessDropped(scheduler.Now() + absl::Hours(1),
                                                  [&has_run, witness] { has_run = true; });
  });
  freed.get_future().wait();
  scheduler.Stop();
  EXPECT_FALSE(has_run);
}

}  // namespace
}  // namespace holdfast::test
