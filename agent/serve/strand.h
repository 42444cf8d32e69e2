// For an object that callers, members, the ring and timers all call, on their threads and from
// inside each other: its steps run one at a time, in order, and under no lock. Whoever brings a
// step while none runs, runs it and those that come meanwhile.
#pragma once

#include <deque>
#include <memory>
#include <mutex>
#include <type_traits>
#include <utility>

#include "absl/functional/any_invocable.h"

namespace holdfast::agent {

template <class Self>
class Strand : public std::enable_shared_from_this<Self> {
 public:
  void Run(absl::AnyInvocable<void() &&> step) {
    const std::shared_ptr<Self> alive = this->shared_from_this();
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

 protected:
  // A callback that runs `method` as a step, and keeps the object alive.
  template <class... Arguments>
  auto Step(void (Self::*method)(Arguments...)) {
    return [self = this->shared_from_this(), method](std::decay_t<Arguments>... arguments) {
      self->Run([raw = self.get(), method, ... arguments = std::move(arguments)]() mutable {
        (raw->*method)(std::move(arguments)...);
      });
    };
  }
  // One that does not, and does nothing once the object is gone.
  template <class... Arguments>
  auto WeakStep(void (Self::*method)(Arguments...)) {
    return [weak = this->weak_from_this(), method](std::decay_t<Arguments>... arguments) {
      if (const auto self = weak.lock()) self->Step(method)(std::move(arguments)...);
    };
  }

 private:
  std::mutex mutex_;
  std::deque<absl::AnyInvocable<void() &&>> steps_;  // one for each thing that is under way
  bool running_ = false;
};

}  // namespace holdfast::agent
