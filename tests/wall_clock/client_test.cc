// Tests the client library in a program that does not link base/steady_absl.cc. In such a program,
// gRPC's own timers stall when the wall clock is set back. Calls must still end at their deadlines.
#include <atomic>
#include <string>
#include <thread>

#include <gtest/gtest.h>

#include "bench/cluster/wall_clock.h"
#include "holdfast/client.h"
#include "holdfast/testing/fake_store.h"
#include "tests/eventually.h"

namespace holdfast {
namespace {

constexpr int64_t kHour = 3600;

class ClientClock : public ::testing::TestWithParam<bool> {
 protected:
  ~ClientClock() override { holdfast_test_set_wall_ahead(0); }
};
INSTANTIATE_TEST_SUITE_P(BatchStreamAndUnary, ClientClock, ::testing::Bool());

TEST_P(ClientClock, ACallToAServerThatHangsEndsWithItsDeadline) {
  testing::FakeStore store;
  store.Put("key", "value");
  ClientOptions options;
  options.endpoints = store.endpoints();
  options.batch_stream = GetParam();
  auto client = Client::Open(options);
  ASSERT_TRUE(client.ok()) << client.status();
  ASSERT_TRUE((*client)->Get("key").ok());

  holdfast_test_set_wall_ahead(kHour);
  store.Hang();
  std::atomic<bool> over = false;
  std::thread caller([&] {
    const auto read =
        (*client)->Get("key", ReadOptions::Linearizable().Deadline(absl::Milliseconds(100)));
    EXPECT_FALSE(read.ok());
    over = true;
  });
  EXPECT_TRUE(Eventually([&] { return over.load(); }, absl::Seconds(20)));
  store.Unhang();
  caller.join();
  EXPECT_TRUE((*client)->Get("key").ok());
}

}  // namespace
}  // namespace holdfast
