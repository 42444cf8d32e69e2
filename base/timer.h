// Work that is done again and again, at a time that it chooses or when something has happened. It
// runs on the runtime's workers, so it may block, and it holds no thread in between.
//
// Threads: all methods from any thread, but Stop not from the step.
#pragma once

#include <functional>
#include <mutex>
#include <optional>
#include <utility>

#include "absl/time/time.h"
#include "base/runtime.h"

namespace holdfast::base {

class Timer {
 public:
  // Returns the time until its next run, or kUntilWoken. Runs never overlap.
  using Step = std::function<absl::Duration()>;
  static constexpr absl::Duration kUntilWoken = absl::InfiniteDuration();

  // The first run is after the first Wake.
  Timer(Runtime* runtime, Step step) : runtime_(runtime), step_(std::move(step)) {}
  ~Timer() { Stop(); }
  Timer(const Timer&) = delete;
  Timer& operator=(const Timer&) = delete;

  // A run begins after this call, as soon as the present one is over. Does nothing after Stop.
  void Wake();
  // Returns when the present run is over. Idempotent.
  void Stop();

 private:
  void Fire();
  // REQUIRES: mutex_ is held.
  void CancelAlarm();

  Runtime* const runtime_;
  const Step step_;
  std::mutex mutex_;
  SteadyCondVar ended_;
  bool busy_ = false;  // The runtime has a task that calls Fire.
  bool woken_ = false;
  bool stopped_ = false;
  std::optional<Runtime::Alarm> alarm_;
};

// Calls `tick` at once, and then `interval` after each call has returned.
class Ticker : public Timer {
 public:
  Ticker(Runtime* runtime, absl::Duration interval, std::function<void()> tick)
      : Timer(runtime, [interval, tick = std::move(tick)] {
          tick();
          return interval;
        }) {
    Wake();
  }
};

}  // namespace holdfast::base
