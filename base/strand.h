// Runs functions ("steps") one at a time, in the order in which they were posted, on the threads
// that post them.
//
// A state machine whose callbacks arrive on several threads posts each one as a step, and can then
// be written as if it were single-threaded. No lock is held while a step runs or is destroyed, so a
// step may start calls whose callbacks run immediately.
//
// The queue is bounded in practice: every step is either the callback of a call that an earlier
// step started, or one of the few that the state machine's user posts.
#pragma once

#include <deque>
#include <mutex>
#include <utility>

#include "absl/functional/any_invocable.h"

namespace holdfast::base {

class Strand {
 public:
  using Step = absl::AnyInvocable<void() &&>;

  // Runs `step` before returning, unless a step is already running, in which case that thread runs
  // it later. The caller must keep the strand alive during the call. Steps must not block.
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
  std::deque<Step> steps_;  // Guarded by mutex_.
  bool running_ = false;    // Guarded by mutex_.
};

}  // namespace holdfast::base
