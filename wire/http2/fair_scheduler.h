// Shares one event loop's time fairly between its connections (Wire W9).
//
// Each connection is a Caller, and is charged for the time that its requests take on the loop.
// While it uses little time, its tasks run immediately. Beyond that they are queued, and all queues
// together get one time slice in each loop iteration, round-robin. So a light caller waits for at
// most one slice, however many others are busy.
//
// It is used only on the loop's thread.
#pragma once

#include <chrono>
#include <deque>
#include <functional>
#include <list>
#include <memory>
#include <utility>

#include "wire/net/event_loop.h"

namespace holdfast::server {

class FairScheduler {
 public:
  using Time = EventLoop::Clock::time_point;
  // A caller's tasks run immediately while it uses less than 1/kShares of the loop's time, give or
  // take a slice. kSlice is the time for all queues in one iteration, and kQuantum is the time for
  // one caller before the next is served.
  static constexpr int kShares = 8;
  static constexpr std::chrono::microseconds kSlice{1000};
  static constexpr std::chrono::microseconds kQuantum{250};
  // A caller that stops flooding the loop is served immediately again after this long.
  static constexpr std::chrono::milliseconds kDebtMax{250};

  class Caller {
   public:
    // While this is true, the connection reads no more requests, which bounds the queue.
    bool has_backlog() const { return !backlog_.empty(); }

   private:
    friend class FairScheduler;
    std::list<EventLoop::Task> backlog_;
    Time paid_at_;  // When its share will have paid off the time that it has used.
    bool queued_ = false;
  };

  // `clock` returns the current time, and is used to measure the tasks. The loop must not run after
  // this object is destroyed.
  FairScheduler(EventLoop* loop, std::function<Time()> clock)
      : loop_(loop), clock_(std::move(clock)) {}

  // Runs the task now or in a later loop iteration, after the caller's earlier tasks.
  void Run(const std::shared_ptr<Caller>& caller, EventLoop::Task task);

 private:
  // Returns the time at which the task ended.
  Time RunAndCharge(Caller& caller, EventLoop::Task task, Time begin);
  void RunSlice();

  EventLoop* const loop_;
  const std::function<Time()> clock_;
  std::deque<std::shared_ptr<Caller>> queued_callers_;
  bool slice_due_ = false;
};

}  // namespace holdfast::server
