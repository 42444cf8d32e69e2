// Shares one event loop's time between its connections (Wire W9).
//
// Each connection is charged for the time that its requests take on the loop. While it uses little,
// its work runs at once. Beyond that its work is queued, and all the queues together get one slice
// of each round, in turn. So a modest caller waits for one slice, however many others are busy.
// Threads: the loop's.
#pragma once

#include <chrono>
#include <deque>
#include <functional>
#include <list>
#include <memory>
#include <utility>

#include "wire/event_loop.h"

namespace holdfast::server {

class FairWork {
 public:
  using Time = EventLoop::Clock::time_point;
  // A caller's work runs at once while it stays below one part in kShares of the loop's time, give
  // or take a slice.
  static constexpr int kShares = 8;
  static constexpr std::chrono::microseconds kSlice{1000};
  static constexpr std::chrono::microseconds kTurn{250};
  // A caller that stops flooding is served at once again after this long.
  static constexpr std::chrono::milliseconds kDebtMax{250};

  class Caller {
   public:
    // Its owner takes no more requests meanwhile, which bounds the queue.
    bool has_backlog() const { return !backlog_.empty(); }

   private:
    friend class FairWork;
    std::list<EventLoop::Task> backlog_;
    Time paid_at_;  // when its share has made up for the time that it has used
    bool in_line_ = false;
  };

  // The loop must not run after this is gone.
  FairWork(EventLoop* loop, std::function<Time()> clock) : loop_(loop), clock_(std::move(clock)) {}

  // Runs the task now or in a later round, after the caller's earlier tasks.
  void Run(const std::shared_ptr<Caller>& caller, EventLoop::Task task);

 private:
  // Returns the time at which the task ended.
  Time RunAndCharge(Caller& caller, EventLoop::Task task, Time begin);
  void RunSlice();

  EventLoop* const loop_;
  const std::function<Time()> clock_;
  std::deque<std::shared_ptr<Caller>> line_;
  bool slice_due_ = false;
};

}  // namespace holdfast::server
