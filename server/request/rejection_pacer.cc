#include "server/request/rejection_pacer.h"

#include <algorithm>
#include <utility>

namespace holdfast::server {

void RejectionPacer::Pace(absl::Duration time_left, Reject reject) {
  const absl::Duration now = runtime_->Now();
  std::unique_lock lock(mutex_);
  next_at_ = std::clamp(next_at_ + kInterval, now - (kBurst - 1) * kInterval, now + kDelayMax);
  const absl::Duration due = std::min(next_at_, now + time_left / 2);
  if (due <= now || is_stopped_) {
    lock.unlock();
    return std::move(reject)();
  }
  const auto held = held_.emplace(due, std::move(reject));
  if (held == held_.begin()) timer_.Wake();
}

absl::Duration RejectionPacer::RejectDue() {
  std::unique_lock lock(mutex_);
  while (!held_.empty()) {
    const absl::Duration wait = held_.begin()->first - runtime_->Now();
    if (wait > absl::ZeroDuration() && !is_stopped_) return wait;
    auto first = held_.extract(held_.begin());
    lock.unlock();
    std::move(first.mapped())();
    lock.lock();
  }
  return base::Timer::kUntilWoken;
}

void RejectionPacer::Stop() {
  timer_.Stop();
  {
    const std::lock_guard lock(mutex_);
    is_stopped_ = true;
  }
  RejectDue();
}

}  // namespace holdfast::server
