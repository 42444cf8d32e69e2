// Implements the client library's Scheduler interface on top of base::Runtime. Post runs a task as
// soon as possible, and At runs it once Now() reaches `when`. Tasks run one at a time, and the
// scheduler occupies no thread while it is idle.
//
// It is thread-safe. It must live as long as the process, because its timers cannot be cancelled.
#pragma once

#include <cstdint>
#include <utility>

#include "absl/time/time.h"
#include "base/pool.h"
#include "base/runtime.h"
#include "client/process/scheduler.h"

namespace holdfast::agent {

class RuntimeScheduler final : public internal::Scheduler {
 public:
  // `name` is the thread name: a literal of at most 15 characters.
  RuntimeScheduler(base::Runtime* runtime, const char* name)
      : runtime_(runtime), pool_(runtime, name, /*threads=*/1, SIZE_MAX) {}

  absl::Duration Now() const override { return runtime_->Now(); }
  // Returns false, and drops the task, if the scheduler has stopped.
  bool Post(internal::Task task) override {
    return pool_.TryPost([this, task = std::move(task)]() mutable {
      running_ = this;
      std::move(task)();
      running_ = nullptr;
    }) == base::Pool::PostResult::kAccepted;
  }
  void At(absl::Duration when, internal::Task task) override {
    runtime_->RunAfter(when - Now(),
                       [this, task = std::move(task)]() mutable { Post(std::move(task)); });
  }
  // Returns true if the caller is one of this scheduler's tasks.
  bool OnThread() const override { return running_ == this; }

 private:
  static inline thread_local const RuntimeScheduler* running_ = nullptr;

  base::Runtime* const runtime_;
  base::Pool pool_;
};

}  // namespace holdfast::agent
