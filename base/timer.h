// Runs a function repeatedly, after a delay that the function chooses or when Wake is called. The
// function runs on the Runtime's worker threads, so it may block. The timer holds no thread between
// runs.
//
// All methods are thread-safe. The function must not call Stop.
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
  // The function to run. It returns the delay until its next run, or kUntilWoken. Runs never
  // overlap.
  using Step = std::function<absl::Duration()>;
  static constexpr absl::Duration kUntilWoken = absl::InfiniteDuration();

  // The timer does not run until the first call of Wake.
  Timer(Runtime* runtime, Step step) : runtime_(runtime), step_(std::move(step)) {}
  ~Timer() { Stop(); }
  Timer(const Timer&) = delete;
  Timer& operator=(const Timer&) = delete;

  // Makes a new run begin after this call, as soon as the current run has finished. Does nothing
  // after Stop.
  void Wake();
  // Stops the timer, and returns when the current run has finished. It is idempotent.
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

// Calls `tick` immediately, and then again `interval` after each call has returned.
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
