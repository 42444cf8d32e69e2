// Tests that many callers share a few rounds of collecting the cluster overview.
#include "server/ui/shared_rounds.h"

#include <gtest/gtest.h>

#include <atomic>
#include <future>
#include <memory>
#include <vector>

#include "absl/synchronization/notification.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

// Each round returns its number as the revision. The first round blocks until the test lets it end.
class SharedRoundsTest : public ::testing::Test {
 protected:
  SharedRounds::Result Round() {
    const int number = ++rounds_run_;
    if (number == 1) begun_.Notify();
    may_end_.WaitForNotification();
    v1::OverviewResponse overview;
    overview.mutable_header()->set_revision(number);
    return Survey{overview};
  }
  static std::future<SharedRounds::Result> Join(SharedRounds& rounds) {
    const auto promise = std::make_shared<std::promise<SharedRounds::Result>>();
    rounds.Join([promise](const SharedRounds::Result& result) { promise->set_value(result); });
    return promise->get_future();
  }

  std::atomic<int> rounds_run_ = 0;
  absl::Notification begun_;
  absl::Notification may_end_;
};

TEST_F(SharedRoundsTest, CallersShareTheRunningRoundAndLaterOnesGetANewOne) {
  SharedRounds rounds(base::Runtime::System(), absl::ZeroDuration(), [this] { return Round(); });
  std::vector<std::future<SharedRounds::Result>> callers;
  callers.push_back(Join(rounds));
  begun_.WaitForNotification();
  while (callers.size() < SharedRounds::kWaitingMax) callers.push_back(Join(rounds));
  EXPECT_EQ(Join(rounds).get().status(), ErrTooManyRequests());
  may_end_.Notify();
  for (auto& caller : callers) EXPECT_EQ(caller.get().value().overview.header().revision(), 1);
  EXPECT_EQ(Join(rounds).get().value().overview.header().revision(), 2);
}

TEST_F(SharedRoundsTest, TheNextRoundWaitsForTheIntervalButStopDoesNot) {
  may_end_.Notify();
  SharedRounds rounds(base::Runtime::System(), absl::Hours(1), [this] { return Round(); });
  EXPECT_TRUE(Join(rounds).get().ok());
  std::future<SharedRounds::Result> early = Join(rounds);
  rounds.Stop();
  EXPECT_EQ(early.get().status(), ErrStopped());
  EXPECT_EQ(Join(rounds).get().status(), ErrStopped());
  EXPECT_EQ(rounds_run_, 1);
}

}  // namespace
}  // namespace holdfast::server
