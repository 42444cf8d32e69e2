// Tests that the responses for watchers stay within their memory, however many do not read (Wire
// W14).
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "tests/server/watch/watch_test_world.h"

namespace holdfast::server {
namespace {

constexpr size_t kLimitBytes = 50'000;
constexpr int kManyKeys = 2000;  // Their events take more than kLimitBytes.

class ResponseMemoryTest : public ::testing::Test {
 protected:
  std::unique_ptr<testing::TestStream> Watcher(const std::string& range = "key:'a' range_end:'b'") {
    auto stream = world_.Open();
    stream->Send("create_request {" + range + "}");
    stream->TakeAll();
    return stream;
  }
  void WriteLargeRevision() {
    std::vector<std::string> keys;
    keys.reserve(kManyKeys);
    for (int i = 0; i < kManyKeys; ++i) keys.push_back("a-key-number-" + std::to_string(i));
    world_.Txn(keys);
    world_.Settle();
  }
  void Pass(absl::Duration time) {
    world_.hub().Tick();
    world_.clock().Advance(time);
    world_.hub().Tick();
  }
  static int EventsOfNext(testing::TestStream& stream) {
    return stream.Take().value_or(etcdserverpb::WatchResponse()).events_size();
  }

  testing::WatchWorld world_{
      {.limits = {.large_responses_bytes = kLimitBytes, .deliveries = 3 * size_t{kManyKeys}}}};
};

TEST_F(ResponseMemoryTest, WatchersThatAskForTheSameDoNotWaitForEachOther) {
  std::vector<std::unique_ptr<testing::TestStream>> streams(20);
  for (auto& stream : streams) stream = Watcher();
  WriteLargeRevision();
  EXPECT_EQ(EventsOfNext(*streams.back()), kManyKeys);
  EXPECT_EQ(world_.hub().stats().lagging_watches, 0);
}

TEST_F(ResponseMemoryTest, WatchersOfDifferentRangesTakeTurns) {
  std::vector<std::unique_ptr<testing::TestStream>> streams(20);
  int number = 0;
  for (auto& stream : streams)
    stream = Watcher("key:'a' range_end:'b" + std::to_string(++number) + "'");
  WriteLargeRevision();
  for (size_t turn = 0; turn < streams.size(); ++turn) {
    EXPECT_LT(world_.hub().stats().bytes_queued, 2 * kLimitBytes);
    int events = 0;
    for (const auto& stream : streams) {
      for (const auto& response : stream->TakeAll()) events += response.events_size();
    }
    EXPECT_EQ(events, kManyKeys);
    world_.Settle();
  }
  EXPECT_EQ(world_.hub().stats().lagging_watches, 0);
}

TEST_F(ResponseMemoryTest, ALargeValueCountsOnceUnlessEachWatcherConvertsIt) {
  for (const bool converts : {false, true}) {
    std::vector<std::unique_ptr<testing::TestStream>> streams(20);
    for (auto& stream : streams) {
      stream = Watcher();
      stream->sink().converts_responses = converts;
    }
    world_.Put("a", std::string(2 * kLimitBytes, 'v'));
    world_.Settle();
    EXPECT_EQ(world_.hub().stats().lagging_watches, converts ? streams.size() - 1 : 0);
  }
}

TEST_F(ResponseMemoryTest, SmallRevisionsDoNotWaitForIt) {
  const auto holder = Watcher();
  const auto other = Watcher("key:'a' range_end:'c'");
  WriteLargeRevision();
  // Together, these would make a large response.
  world_.Apply({100, testing::PutCommand("revoked", std::string(1000, 'v'))});
  world_.Settle();
  // The first watch of this stream is waiting for the memory.
  other->Send("create_request { key:'revoked' start_revision:2 }");
  world_.Settle();
  int events = 0;
  for (const auto& response : other->TakeAll()) events += response.events_size();
  EXPECT_EQ(events, 100);
}

TEST_F(ResponseMemoryTest, AWatcherIsCutOffOnlyIfItDoesNotReadAndAnotherWaits) {
  const absl::Duration stall = WatchLimits().stall;
  const auto holder = Watcher();
  WriteLargeRevision();
  ASSERT_EQ(EventsOfNext(*holder), kManyKeys);  // It is being sent until the next Take.
  Pass(10 * stall);
  EXPECT_FALSE(holder->end().has_value());

  const auto waiter = Watcher("key:'a' range_end:'c' start_revision:2");
  world_.Settle();
  for (int i = 0; i < 10; ++i) {
    ++holder->sink().progress;
    Pass(stall / 2);
  }
  EXPECT_FALSE(holder->end().has_value());
  EXPECT_EQ(EventsOfNext(*waiter), 0);

  Pass(stall / 2);
  EXPECT_TRUE(absl::IsUnavailable(holder->end().value_or(absl::OkStatus())));
  holder->Close();
  world_.Settle();
  EXPECT_EQ(EventsOfNext(*waiter), kManyKeys);
  EXPECT_FALSE(waiter->end().has_value());
}

}  // namespace
}  // namespace holdfast::server
