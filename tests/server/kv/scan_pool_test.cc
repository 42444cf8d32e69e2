// One caller's long reads neither delay nor displace another's.
#include "server/request/scan_pool.h"

#include <gtest/gtest.h>

#include "absl/synchronization/notification.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

TEST(ScanPool, ACallerUsesOnlyItsShareOfTheThreadsAndItsOwnQueue) {
  absl::Notification started;
  absl::Notification release;
  absl::Notification other_done;
  int later_jobs = 0;
  ScanPool pool(base::Runtime::System(), 2, 2, 1);
  const auto block = [&] {
    started.Notify();
    release.WaitForNotification();
  };
  ASSERT_TRUE(pool.Post(block, "busy").ok());
  started.WaitForNotification();
  for (int i = 0; i < 2; ++i) EXPECT_TRUE(pool.Post([&] { ++later_jobs; }, "busy").ok());
  EXPECT_EQ(pool.Post([] {}, "busy"), ErrTooManyRequests());
  EXPECT_TRUE(pool.Post([&] { other_done.Notify(); }, "other").ok());
  other_done.WaitForNotification();
  EXPECT_EQ(later_jobs, 0);
  release.Notify();
  pool.Stop();
  EXPECT_EQ(later_jobs, 2);
  EXPECT_EQ(pool.Post([] {}), ErrStopped());
}

}  // namespace
}  // namespace holdfast::server
