// Tests what happens to writes that wait in a member's write queue (Wire W13), and to rejections
// that are held back (Limits L5).
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <atomic>
#include <deque>
#include <optional>
#include <string>
#include <utility>

#include "absl/synchronization/notification.h"
#include "server/request/rejection_pacer.h"
#include "server/request/write_queue.h"
#include "tests/eventually.h"
#include "tests/server/kv/kv_test_member.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

// Begins with a full window.
class WaitingWriteTest : public ::testing::Test, protected testing::TestMember {
 protected:
  WaitingWriteTest() : TestMember({}) {
    put_.set_key("key");
    put_.mutable_value()->resize(WriteWindow::kSmallWriteBytes);
  }

  WriteQueue& queue() { return service_->reads()->writes(); }
  void StartPut() {
    stub_->async()->Put(&context_, &put_, &response_, [this](grpc::Status status) {
      status_ = std::move(status);
      done_.Notify();
    });
    ASSERT_TRUE(Eventually([this] { return queue().stats().waiting == 1; }));
  }
  std::string ErrorOfPut() {
    done_.WaitForNotification();
    return status_.error_message();
  }
  int64_t revision() const { return machine_->applied_state().revision; }

  std::optional<WriteQueue::Ticket> blocker_ = queue().TryEnter(WriteWindow::kBytesMax);
  grpc::ClientContext context_;
  etcdserverpb::PutRequest put_;
  etcdserverpb::PutResponse response_;
  grpc::Status status_;
  absl::Notification done_;
};

TEST_F(WaitingWriteTest, ItIsAppliedInItsTurn) {
  StartPut();
  EXPECT_EQ(revision(), 1);
  blocker_.reset();
  EXPECT_EQ(ErrorOfPut(), "");
  EXPECT_EQ(revision(), 2);
}

TEST_F(WaitingWriteTest, ASmallOneWaitsOnlyForOtherSmallOnes) {
  std::deque<WriteQueue::Ticket> small;
  while (auto ticket = queue().TryEnter(WriteWindow::kSmallWriteBytes))
    small.push_back(*std::move(ticket));
  put_.clear_value();
  StartPut();
  small.pop_back();
  EXPECT_EQ(ErrorOfPut(), "");
}

// Its time stands still, and alarms are due only once it is advanced.
class SetTimeRuntime final : public base::SystemRuntime {
 public:
  ~SetTimeRuntime() override { Drain(); }
  absl::Duration Now() const override { return absl::Milliseconds(now_ms.load()); }

  std::atomic<int64_t> now_ms = absl::ToInt64Milliseconds(SystemRuntime::Now());
};

TEST_F(WaitingWriteTest, HoweverLongItWaitsOnlyATimeoutBeforeItRejectsIt) {
  SetTimeRuntime runtime;
  MemberContext member = member_;
  member.runtime = &runtime;
  for (const bool succeeded : {true, false}) {
    absl::Status result;
    absl::Notification started;
    WriteQueue slow(member);
    std::optional<WriteQueue::Ticket> first = slow.TryEnter(WriteWindow::kBytesMax);
    slow.Wait(0, "", WriteWindow::kBytesMin, [&](const absl::StatusOr<WriteQueue::Ticket>& ticket) {
      result = ticket.status();
      started.Notify();
    });
    runtime.now_ms += 60'000;
    if (first.has_value()) first->End(succeeded);
    started.WaitForNotification();
    EXPECT_EQ(result, succeeded ? absl::OkStatus() : ErrTooManyRequests());
  }
}

TEST_F(WaitingWriteTest, WritesKeepToTheRateOfTheDiskAndSmallOnesHaveTheirOwn) {
  SetTimeRuntime runtime;
  MemberContext member = member_;
  member.runtime = &runtime;
  WriteQueue paced(member);
  admission_->SetWriteRate(1e6);
  const auto enters = [&paced](size_t bytes) {
    std::optional<WriteQueue::Ticket> ticket = paced.TryEnter(bytes);
    if (ticket.has_value()) ticket->End(/*succeeded=*/true);
    return ticket.has_value();
  };
  for (int i = 0; i < 10; ++i)
    EXPECT_TRUE(paced.TryEnter(1'000'000).has_value()) << "one that is not proposed costs nothing";
  EXPECT_TRUE(enters(1'250'000)) << "a write of any size gets its turn";
  runtime.now_ms += 999;
  EXPECT_FALSE(enters(100'000));
  int small = 0;
  while (enters(1000)) ++small;
  EXPECT_NEAR(small, 250, 1);

  absl::Notification started;
  paced.Wait(0, "", 100'000, [&](const absl::StatusOr<WriteQueue::Ticket>& ticket) {
    EXPECT_TRUE(ticket.ok());
    started.Notify();
  });
  runtime.now_ms += 2;
  started.WaitForNotification();
}

TEST_F(WaitingWriteTest, ItTakesItsRoomOnlyWhenItIsItsTurn) {
  admission_->SetRoom(1);
  StartPut();
  admission_->SetRoom(Admission::kCopiesStored * static_cast<int64_t>(put_.ByteSizeLong()));
  blocker_.reset();
  EXPECT_EQ(ErrorOfPut(), "");
  EXPECT_FALSE(admission_->TakeRefusedForRoom());
}

TEST_F(WaitingWriteTest, ItIsRejectedIfTheSpaceHasRunOutMeanwhile) {
  StartPut();
  admission_->SetShortOfSpace(true);
  blocker_.reset();
  EXPECT_EQ(ErrorOfPut(), "etcdserver: mvcc: database space exceeded");
  EXPECT_EQ(revision(), 1);
}

TEST_F(WaitingWriteTest, AMemberThatStopsLetsItFinish) {
  StartPut();
  queue().Stop();
  EXPECT_EQ(ErrorOfPut(), "");
}

TEST(RejectionPacerTest, OnlyAFloodOfRejectionsIsDelayedAndNeverPastADeadline) {
  SetTimeRuntime runtime;
  std::atomic<int> rejected = 0;
  RejectionPacer pacer(&runtime);
  for (int i = 0; i < 1000; ++i) pacer.Pace(absl::InfiniteDuration(), [&] { ++rejected; });
  EXPECT_EQ(rejected, RejectionPacer::kBurst);
  pacer.Pace(absl::Milliseconds(200), [&] { ++rejected; });
  runtime.now_ms += 100;
  EXPECT_TRUE(Eventually([&] { return rejected == RejectionPacer::kBurst + 50 + 1; }));
  pacer.Stop();
  EXPECT_EQ(rejected, 1001);
}

}  // namespace
}  // namespace holdfast::server
