// Tests that a caller is charged for its work, and is slowed down instead of rejected (Wire W9 and
// W10).
#include <gmock/gmock.h>
#include <google/protobuf/struct.pb.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "tests/wire/frame_client.h"
#include "wire/grpc/field_count.h"
#include "wire/http2/fair_scheduler.h"

namespace holdfast::server::frames {
namespace {

using std::chrono::milliseconds;
using ::testing::HasSubstr;

class FairSchedulerTest : public testing::Test {
 protected:
  using Caller = std::shared_ptr<FairScheduler::Caller>;

  static Caller NewCaller() { return std::make_shared<FairScheduler::Caller>(); }
  void Submit(const Caller& caller, char name, std::chrono::microseconds cost) {
    scheduler_.Run(caller, [this, name, cost] {
      done_ += name;
      now_ += cost;
    });
  }

  FairScheduler::Time now_;
  std::string done_;
  std::shared_ptr<EventLoop> loop_ = EventLoop::Stepped(nullptr);
  FairScheduler scheduler_{loop_.get(), [this] { return now_; }};
};

TEST_F(FairSchedulerTest, AFloodGetsOneSliceOfEachRoundAndAModestCallerNeverWaits) {
  const Caller flood = NewCaller();
  const Caller modest = NewCaller();
  for (const char name : std::string("abcd")) Submit(flood, name, milliseconds(5));
  EXPECT_TRUE(flood->has_backlog());
  for (int round = 0; round < 3; ++round) {
    Submit(modest, '.', std::chrono::microseconds(50));
    loop_->Turn();
  }
  EXPECT_EQ(done_, "a.b.c.d");
  EXPECT_FALSE(flood->has_backlog());
  now_ += FairScheduler::kDebtMax;
  Submit(flood, 'e', milliseconds(5));
  EXPECT_EQ(done_.back(), 'e');
}

TEST_F(FairSchedulerTest, ManyFloodsShareThatSliceInTurn) {
  for (const char name : std::string("abc")) {
    const Caller flood = NewCaller();
    for (int i = 0; i < 3; ++i) Submit(flood, name, milliseconds(5));
  }
  done_.clear();
  while (loop_->Turn()) done_ += '.';
  EXPECT_EQ(done_, "a.b.c.a.b.c.");
}

std::string CallsThatWaitForCapacity(int count) {
  std::string bytes;
  for (int i = 0; i < count; ++i) {
    bytes += EchoRequest(2 * i + 1, "", {{"large", ""}, {"patient", ""}, {"hold", ""}});
  }
  return bytes;
}

TEST(ResponseBudget, ABurstBeyondTheConnectionsLimitIsSlowedDownAndFullyAnswered) {
  constexpr int kCalls = 100;
  constexpr size_t kLimit = 10 * SteppedPort::kLargeBytes;
  SteppedPort port({.max_unsent_bytes = kLimit / 4, .max_connection_bytes = kLimit});
  Client client(&port, ClientPreface(100) + CallsThatWaitForCapacity(kCalls));
  client.Release();
  EXPECT_LT(port.http2().tracker().bytes(), kLimit);
  EXPECT_TRUE(Client(&port).IsServed(1));
  for (int i = 0; i < kCalls; ++i) client.Send(WindowUpdate(2 * i + 1, 1 << 20));
  for (int i = 0; i < kCalls; ++i) EXPECT_EQ(client.streams[2 * i + 1].status(), "0 ") << i;
}

TEST(ResponseBudget, ACallThatWaitsEndsWhenItIsCancelledOrItsClientVanishes) {
  SteppedPort port({.max_unsent_bytes = SteppedPort::kLargeBytes});
  Client client(&port, ClientPreface(100) + CallsThatWaitForCapacity(10));
  client.Release();
  client.Send(Cancel(19));
  EXPECT_EQ(port.seen.done, 1);
  client.Disconnect();
  port.Run();
  EXPECT_EQ(port.seen.done, 10);
}

TEST(FieldCount, CountsNestedAndUnknownFieldsButNotWhatLooksLikeThemInAValue) {
  google::protobuf::ListValue list;
  list.add_values()->set_string_value(std::string("\n\0\n\0", 4));
  list.add_values()->mutable_list_value()->add_values()->set_number_value(1);
  const auto& type = *google::protobuf::ListValue::descriptor();
  const std::string bytes = list.SerializeAsString() + "\x78\x01";
  EXPECT_EQ(CountFields(type, bytes, 7).value_or(0), 7U);
  EXPECT_FALSE(CountFields(type, bytes, 6).ok());
}

// The parser would read all these fields before it noticed that the message is truncated.
TEST(FieldCount, ALengthThatIsTooLargeHidesNoFields) {
  std::string bytes = "\n\xff\x7f\x32\xff\x7f";
  for (int i = 0; i < 100; ++i) bytes += {'\n', '\0'};
  EXPECT_FALSE(CountFields(*google::protobuf::ListValue::descriptor(), bytes, 50).ok());
}

TEST(FieldCount, ARequestWithTooManyFieldsNeverReachesItsService) {
  SteppedPort port({.max_request_fields = 100});
  std::string fields;
  for (int i = 0; i < 101; ++i) fields += {'\x12', '\0'};
  Client client(&port,
                ClientPreface() + Call(1, "Say") + Data(1, MessagePrefix(fields.size()) + fields));
  EXPECT_THAT(client.streams[1].status(), HasSubstr("more than 100 fields"));
  EXPECT_EQ(port.seen.begun, 0);
  EXPECT_TRUE(client.IsServed(3));
}

TEST(EventLoopTest, WritesToManyConnectionsBeginBeforeTheLastIsQueued) {
  constexpr int kConnections = 1000;
  const auto loop = EventLoop::Stepped(nullptr);
  std::vector<int> queued_at_write;
  int queued = 0;
  int continued = 0;
  for (int i = 0; i < kConnections; ++i) {
    loop->Post([&] {
      ++queued;
      loop->Defer([&] {
        queued_at_write.push_back(queued);
        loop->Defer([&] { ++continued; });
      });
    });
  }
  loop->Turn({});
  ASSERT_EQ(queued_at_write.size(), size_t{kConnections});
  EXPECT_THAT(queued_at_write.front(), testing::AllOf(testing::Gt(100), testing::Lt(500)));
  EXPECT_EQ(continued, 0) << "what a deferred task defers waits for the next round";
  loop->Turn({});
  EXPECT_EQ(continued, kConnections);
}

}  // namespace
}  // namespace holdfast::server::frames
