// A stretch in which one thread takes many requests and waits for nothing, as a round of an event
// loop. Whoever is called in it may gather, and hand all on at its end: batches without a timer.
// Threads: each has its own.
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

  // Null: this thread is in none.
  static Burst* Current() { return current_; }
  void AtEnd(absl::AnyInvocable<void() &&> task) { at_end_.push_back(std::move(task)); }

 private:
  static inline thread_local Burst* current_ = nullptr;
  Burst* const outer_;
  std::vector<absl::AnyInvocable<void() &&>> at_end_;
};

}  // namespace holdfast::base
