// The base class of a shared object whose methods run as steps of its own base::Strand. Callers,
// members, the event buffer and timers may call it on their threads, and from inside each other.
#pragma once

#include <memory>
#include <type_traits>
#include <utility>

#include "base/strand.h"

namespace holdfast::agent {

template <class Self>
class OnStrand : public std::enable_shared_from_this<Self> {
 public:
  void Run(base::Strand::Step step) {
    const std::shared_ptr<Self> alive = this->shared_from_this();
    strand_.Post(std::move(step));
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
  base::Strand strand_;
};

}  // namespace holdfast::agent
