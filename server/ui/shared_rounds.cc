#include "server/ui/shared_rounds.h"

#include <utility>

#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

void SharedRounds::Join(Done done) {
  std::unique_lock lock(mutex_);
  if (stopping_ || waiting_.size() >= kWaitingMax) {
    const absl::Status refusal = stopping_ ? ErrStopped() : ErrTooManyRequests();
    lock.unlock();
    return done(refusal);
  }
  waiting_.push_back(std::move(done));
  timer_.Wake();
}

void SharedRounds::Stop() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  timer_.Stop();
  NotifyWaiters(ErrStopped());
}

absl::Duration SharedRounds::Run() {
  if (const std::lock_guard lock(mutex_); waiting_.empty()) return base::Timer::kUntilWoken;
  const absl::Duration now = runtime_->Now();
  if (now < next_round_) return next_round_ - now;
  next_round_ = now + spacing_;
  NotifyWaiters(round_());
  return base::Timer::kUntilWoken;
}

void SharedRounds::NotifyWaiters(const Result& result) {
  std::unique_lock lock(mutex_);
  const std::vector<Done> served = std::exchange(waiting_, {});
  lock.unlock();
  for (const Done& done : served) done(result);
}

}  // namespace holdfast::server
