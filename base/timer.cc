#include "base/timer.h"

namespace holdfast::base {
namespace {

constexpr const char* kTimerThreadName = "hf-timer";

}  // namespace

void Timer::CancelAlarm() {
  if (alarm_.has_value() && runtime_->Cancel(*alarm_)) busy_ = false;
  alarm_.reset();
}

void Timer::Wake() {
  const std::lock_guard lock(mutex_);
  if (stopped_ || std::exchange(woken_, true)) return;
  CancelAlarm();
  if (!std::exchange(busy_, true)) runtime_->Run(kTimerThreadName, [this] { Fire(); });
}

void Timer::Fire() {
  std::unique_lock lock(mutex_);
  alarm_.reset();
  absl::Duration delay = absl::ZeroDuration();
  while (!stopped_ && (woken_ || delay <= absl::ZeroDuration())) {
    woken_ = false;
    lock.unlock();
    delay = step_();
    lock.lock();
  }
  busy_ = !stopped_ && delay != kUntilWoken;
  if (busy_) {
    alarm_ = runtime_->RunAfter(delay, [this] {
      runtime_->Enqueue({kTimerThreadName, [this] { Fire(); }}, Runtime::kWorkerStartDelay);
    });
  }
  ended_.SignalAll();
}

void Timer::Stop() {
  std::unique_lock lock(mutex_);
  stopped_ = true;
  CancelAlarm();
  ended_.Wait(&lock, [this] { return !busy_; });
}

}  // namespace holdfast::base
