// A base class for an object that is owned by shared_ptr and whose methods must not run
// concurrently. Its methods run as steps of a base::Strand, which executes one step at a time.
// Callbacks from clients, members, the event buffer and timers can therefore arrive on any thread,
// and even from inside each other.
#pragma once

#include <memory>
#include <type_traits>
#include <utility>

#include "base/strand.h"

namespace holdfast::agent {

template <class Self>
class OnStrand : public std::enable_shared_from_this<Self> {
 public:
  // Runs `step` before it returns, unless another step is running. In that case, the thread of that
  // step runs it later. Steps must not block.
  void Run(base::Strand::Step step) {
    const std::shared_ptr<Self> alive = this->shared_from_this();
    strand_.Post(std::move(step));
  }

 protected:
  // Returns a callback that runs `method` as a step. The callback keeps the object alive.
  template <class... Arguments>
  auto Step(void (Self::*method)(Arguments...)) {
    return [self = this->shared_from_this(), method](std::decay_t<Arguments>... arguments) {
      self->Run([raw = self.get(), method, ... arguments = std::move(arguments)]() mutable {
        (raw->*method)(std::move(arguments)...);
      });
    };
  }
  // Like Step, but the callback does not keep the object alive, and does nothing once it is
  // destroyed.
  template <class... Arguments>
  auto WeakStep(void (Self::*method)(Arguments...)) {
    return [weak = this->weak_from_this(), method](std::decay_t<Arguments>... arguments) {
      if (const auto self = weak.lock()) self->Step(method)(std::move(arguments)...);
    };
  }

 private:
  base::Strand strand_;
};

}  // namespace holdfast::agent
