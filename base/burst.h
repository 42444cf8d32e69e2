// A scope in which one thread handles many requests without blocking, such as one iteration of an
// event loop. Code that runs inside the scope can collect work and submit all of it when the scope
// ends, which forms batches without a timer.
//
// A Burst belongs to the thread that created it.
#pragma once

#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"

namespace holdfast::base {

class Burst {
 public:
  Burst() : outer_(std::exchange(current_, this)) {}
  ~Burst() {
    current_ = outer_;
    for (auto& task : at_end_) std::move(task)();
  }
  Burst(const Burst&) = delete;
  Burst& operator=(const Burst&) = delete;

  // Returns the innermost Burst of this thread, or null if there is none.
  static Burst* Current() { return current_; }
  // Runs `task` when this Burst is destroyed.
  void AtEnd(absl::AnyInvocable<void() &&> task) { at_end_.push_back(std::move(task)); }

 private:
  static inline thread_local Burst* current_ = nullptr;
  Burst* const outer_;
  std::vector<absl::AnyInvocable<void() &&>> at_end_;
};

}  // namespace holdfast::base
