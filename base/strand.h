// Runs steps one at a time, in the order in which they were posted, on whatever thread posts.
//
// A state machine whose callbacks come from several threads posts each as a step, and is then
// written as if it had one thread. No lock is held while a step runs or is destroyed, so a step may
// start calls whose callbacks come at once.
//
// The queue cannot grow: every step is the callback of a call that an earlier step started, or one
// of the few that the caller of the state machine makes.
#pragma once

#include <deque>
#include <mutex>
#include <utility>

#include "absl/functional/any_invocable.h"

namespace holdfast::base {

class Strand {
 public:
  using Step = absl::AnyInvocable<void() &&>;

  // Runs `step` before it returns, or leaves it to the thread that is running one. The caller keeps
  // the strand alive during the call. Steps must not block.
  void Post(Step step) {
    std::unique_lock lock(mutex_);
    steps_.push_back(std::move(step));
    if (std::exchange(running_, true)) return;
    while (!steps_.empty()) {
      step = std::move(steps_.front());
      steps_.pop_front();
      lock.unlock();
      std::exchange(step, nullptr)();
      lock.lock();
    }
    running_ = false;
  }

 private:
  std::mutex mutex_;
  std::deque<Step> steps_;  // under mutex_
  bool running_ = false;    // under mutex_
};

}  // namespace holdfast::base
