// Tests that an event loop runs blocking work on its own thread, and is served meanwhile.
#include "base/inline_work.h"

#include <gtest/gtest.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>

#include <atomic>
#include <functional>
#include <memory>
#include <thread>
#include <utility>
#include <vector>

#include "absl/synchronization/blocking_counter.h"
#include "absl/synchronization/notification.h"
#include "base/file.h"
#include "wire/net/event_loop.h"

namespace holdfast::server {
namespace {

using base::InlineWork;

class InlineWorkTest : public ::testing::Test {
 protected:
  ~InlineWorkTest() override { loop_->Stop(); }

  // Returns once the loop's thread has begun to run `work`. A loop declines work while it is busy,
  // and until its second thread has started, so the offer is made until the loop takes it.
  void StartInline(const std::function<void()>& work) {
    for (bool is_here = false; !is_here;) {
      const auto decided = std::make_shared<absl::Notification>();
      loop_->Post([&is_here, decided, work] {
        InlineWork* const slot = InlineWork::Vacant();
        if (slot == nullptr) return decided->Notify();
        slot->Put([&is_here, decided, work,
                   offered_on = std::this_thread::get_id()](InlineWork::Where where) {
          EXPECT_EQ(std::this_thread::get_id(), offered_on);
          is_here = where == InlineWork::Where::kHere;
          decided->Notify();
          if (where == InlineWork::Where::kHere) work();
        });
      });
      decided->WaitForNotification();
    }
  }
  void RunOnLoop(const std::function<void()>& task) {
    absl::Notification done;
    loop_->Post([&] {
      task();
      done.Notify();
    });
    done.WaitForNotification();
  }

  absl::Notification unblock_;
  std::atomic<int> sweeps_ = 0;
  absl::Notification swept_;
  std::atomic<bool> is_blocked_ = false;
  const std::shared_ptr<EventLoop> loop_ = EventLoop::Start("test", [this] {
    if (is_blocked_ && sweeps_++ == 0) swept_.Notify();
  });
};

TEST_F(InlineWorkTest, PostsAndEventsAreServedWhileTheWorkBlocks) {
  const base::OwnedFd fd(eventfd(0, EFD_CLOEXEC));
  absl::Notification readable;
  RunOnLoop([&] {
    loop_->Watch(fd.get(), EPOLLIN, [&](uint32_t /*events*/) {
      loop_->Forget(fd.get());
      readable.Notify();
    });
  });
  StartInline([this] { unblock_.WaitForNotification(); });
  ASSERT_EQ(eventfd_write(fd.get(), 1), 0);
  readable.WaitForNotification();

  // The only other thread must stay with the loop.
  absl::Notification declined;
  RunOnLoop([&] {
    InlineWork* const slot = InlineWork::Vacant();
    if (slot == nullptr) return declined.Notify();
    slot->Put([&](InlineWork::Where where) {
      EXPECT_EQ(where, InlineWork::Where::kElsewhere);
      declined.Notify();
    });
  });
  declined.WaitForNotification();
  unblock_.Notify();
}

TEST_F(InlineWorkTest, DeadlinesAreCheckedWhileTheWorkBlocksAndNothingArrives) {
  const base::OwnedFd fd(eventfd(0, EFD_CLOEXEC));
  RunOnLoop([&] { loop_->Watch(fd.get(), EPOLLIN, [](uint32_t /*events*/) {}); });
  StartInline([this] {
    is_blocked_ = true;
    unblock_.WaitForNotification();
  });
  swept_.WaitForNotification();
  RunOnLoop([&] { loop_->Forget(fd.get()); });
  unblock_.Notify();
}

TEST_F(InlineWorkTest, WhatTheWorkPostsDoesNotWaitForTheNextPiece) {
  absl::Notification posted_ran;
  absl::Notification decided;
  StartInline([&] {
    loop_->Post([&] { posted_ran.Notify(); });
    InlineWork::Vacant()->Put([&](InlineWork::Where where) {
      EXPECT_EQ(where, InlineWork::Where::kElsewhere);
      decided.Notify();
    });
  });
  posted_ran.WaitForNotification();
  decided.WaitForNotification();
}

TEST_F(InlineWorkTest, TasksRunOneAtATimeAndInOrderWhileTheThreadsExchangeRoles) {
  constexpr int kTasks = 5000;
  std::vector<int> order;  // Only the loop's thread may touch it.
  absl::BlockingCounter ended(kTasks);
  for (int i = 0; i < kTasks; ++i) {
    if (i % 10 == 0) StartInline([] { std::this_thread::yield(); });
    loop_->Post([&, i] {
      order.push_back(i);
      ended.DecrementCount();
    });
  }
  ended.Wait();
  for (int i = 0; i < kTasks; ++i) ASSERT_EQ(order[i], i);
}

TEST_F(InlineWorkTest, StopRunsWhatWasPostedAndWaitsForTheWork) {
  bool has_ended = false;
  StartInline([&] {
    unblock_.WaitForNotification();
    has_ended = true;
  });
  loop_->Post([this] { unblock_.Notify(); });
  loop_->Stop();
  EXPECT_TRUE(has_ended);
}

}  // namespace
}  // namespace holdfast::server
