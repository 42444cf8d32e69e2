// Tests the order in which waiting writes are started, and how many may be in flight (Wire W13).
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <string>
#include <tuple>
#include <utility>

#include "server/request/fair_queue.h"
#include "server/request/write_window.h"

namespace holdfast::server {
namespace {

constexpr size_t kLargeWrite = 1'000'000;
constexpr size_t kSmallWrite = 300;

std::string PopInOrder(FairQueue<char>& queue, size_t count) {
  std::string order;
  while (order.size() < count) order += queue.Pop().item;
  return order;
}

TEST(FairQueueTest, ASmallWriteOvertakesLargeOnesOfAnyCaller) {
  FairQueue<char> queue;
  for (int i = 0; i < 100; ++i) queue.Push(1, std::to_string(i % 50), {kLargeWrite, 'L'});
  EXPECT_EQ(PopInOrder(queue, 3), "LLL");
  queue.Push(1, "0", {kSmallWrite, 's'});
  EXPECT_EQ(PopInOrder(queue, 2), "sL");
}

TEST(FairQueueTest, SmallWritesDelayALargeOneOnlyByItsOwnSize) {
  FairQueue<char> queue;
  for (int i = 0; i < 20'000; ++i) queue.Push(0, std::to_string(i % 1000), {1000, 's'});
  PopInOrder(queue, 5000);
  for (int i = 0; i < 2; ++i) queue.Push(0, "other", {kLargeWrite, 'L'});
  const std::string order = PopInOrder(queue, 2000);
  EXPECT_EQ(order.find('L'), 0);
  EXPECT_EQ(order.rfind('L'), 1001);
}

TEST(FairQueueTest, UsersTakeTurnsAndSoDoTheConnectionsOfEach) {
  FairQueue<char> queue;
  for (const char name : std::string("aaabbb")) queue.Push(1, {name}, {kSmallWrite, name});
  for (const char name : std::string("xyz")) queue.Push(2, "a", {kSmallWrite, name});
  EXPECT_EQ(PopInOrder(queue, queue.size()), "axbyazbab");
  EXPECT_TRUE(queue.empty());
}

WriteWindow::Route AtLeader() { return {}; }

// A writer that always has another write, and a link that carries them in order.
class FloodedLink {
 public:
  double bytes_per_second = 0;
  absl::Duration latency;
  bool is_forwarded = false;  // Each write then crosses a second link.

  struct Result {
    double share_of_link = 0;
    absl::Duration longest_wait;  // Of a small write behind those in flight.
  };
  Result Flood(size_t write_bytes, absl::Duration length) {
    Result result;
    for (const absl::Duration end = now_ + length; now_ < end;) {
      while (in_flight_.empty() || now_ + window_.ClosedFor(now_) <= in_flight_.front().second) {
        now_ += window_.ClosedFor(now_);
        const absl::Duration sending =
            absl::Seconds(static_cast<double>(write_bytes) / bytes_per_second);
        busy_until_ = std::max(busy_until_, now_) + sending;
        in_flight_.emplace_back(window_.Begin(write_bytes, {now_}),
                                busy_until_ + latency + (is_forwarded ? sending : 0 * sending));
        result.longest_wait = std::max(result.longest_wait, busy_until_ - now_);
      }
      now_ = std::max(now_, in_flight_.front().second);
      window_.End(in_flight_.front().first, true, {now_}, [this] {
        return WriteWindow::Route{latency, is_forwarded};
      });
      in_flight_.pop_front();
      result.share_of_link +=
          static_cast<double>(write_bytes) / bytes_per_second / absl::ToDoubleSeconds(length);
    }
    return result;
  }

 private:
  WriteWindow window_;
  absl::Duration now_;
  absl::Duration busy_until_;
  std::deque<std::pair<WriteWindow::Flight, absl::Duration>> in_flight_;
};

using LinkAndWrite = std::tuple<double, int, bool, size_t>;
class WriteWindowOnLinks : public ::testing::TestWithParam<LinkAndWrite> {};

TEST_P(WriteWindowOnLinks, ALoneWriterFillsThemAndLeavesLittleAheadOfOthers) {
  const auto [rate, latency_ms, is_forwarded, bytes] = GetParam();
  FloodedLink link;
  link.bytes_per_second = rate;
  link.latency = absl::Milliseconds(latency_ms);
  link.is_forwarded = is_forwarded;
  link.Flood(bytes, absl::Seconds(10));
  const FloodedLink::Result result = link.Flood(bytes, absl::Seconds(10));
  EXPECT_GT(result.share_of_link, 0.97);
  EXPECT_LE(result.longest_wait,
            3 * WriteWindow::kDelay +
                (is_forwarded ? 2 : 1) * absl::Seconds(static_cast<double>(bytes) / rate));
}

INSTANTIATE_TEST_SUITE_P(All, WriteWindowOnLinks,
                         ::testing::Combine(::testing::Values(5e6, 30e6),
                                            ::testing::Values(1, 80, 250), ::testing::Bool(),
                                            ::testing::Values(2000, 100'000, kLargeWrite)));

TEST(WriteWindowTest, ItFollowsALinkThatBecomesSlowAndFastAgain) {
  FloodedLink link;
  link.latency = absl::Milliseconds(10);
  for (const double rate : {100e6, 2e6, 100e6}) {
    link.bytes_per_second = rate;
    link.Flood(100'000, absl::Seconds(8));
    const FloodedLink::Result result = link.Flood(100'000, absl::Seconds(5));
    EXPECT_GT(result.share_of_link, 0.97);
    EXPECT_LE(result.longest_wait, absl::Milliseconds(250));
  }
}

TEST(WriteWindowTest, OnAVerySlowLinkOnlyOneLargeWriteIsInFlight) {
  FloodedLink link;
  link.bytes_per_second = 3e6 / 8;
  EXPECT_LT(link.Flood(kLargeWrite, absl::Seconds(60)).longest_wait, absl::Seconds(3));
}

TEST(WriteWindowTest, BesideALargeWriteThereIsRoomForSmallOnesAndOnlyALoneMemberHasASecond) {
  for (const uint64_t bytes_of_others : {size_t{0}, kLargeWrite}) {
    WriteWindow window;
    const WriteWindow::Progress later = {absl::Milliseconds(200), bytes_of_others};
    window.End(window.Begin(kLargeWrite, {}), true, later, AtLeader);
    window.Begin(kLargeWrite, later);
    size_t small_writes = 0;
    for (; window.HasRoomForSmall(); ++small_writes) window.Begin(kSmallWrite, later);
    EXPECT_EQ(small_writes, 110);
    EXPECT_EQ(window.ClosedFor(later.now) < absl::Milliseconds(200), bytes_of_others == 0);
  }
}

TEST(WriteWindowTest, OnlyRecentSuccessesWidenIt) {
  WriteWindow window;
  const auto write = [&](size_t bytes, bool succeeded, absl::Duration now) {
    window.End(window.Begin(bytes, {now}), succeeded, {now}, AtLeader);
    return window.limit();
  };
  EXPECT_EQ(write(kLargeWrite, false, absl::Seconds(1)), WriteWindow::kBytesMin);
  EXPECT_EQ(write(kLargeWrite, true, absl::Seconds(2)), 2 * kLargeWrite);
  EXPECT_EQ(write(kSmallWrite, true, absl::Seconds(11)), 2 * kLargeWrite);
  EXPECT_EQ(write(kSmallWrite, true, absl::Seconds(13)), WriteWindow::kBytesMin);
}

}  // namespace
}  // namespace holdfast::server
