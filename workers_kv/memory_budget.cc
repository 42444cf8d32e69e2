#include "workers_kv/memory_budget.h"

#include <algorithm>
#include <cstdint>

#include "base/memory_pressure.h"
#include "workers_kv/limits.h"

namespace holdfast::workers_kv {

MemoryBudget::MemoryBudget(base::Runtime* runtime, std::optional<size_t> process_bytes)
    : runtime_(runtime),
      bytes_max_(std::min(kInFlightBytesMax, process_bytes.value_or(SIZE_MAX) / 2)) {}

bool MemoryBudget::Grant(Reservation* reservation, size_t bytes, size_t limit) {
  if (used_ != reservation->bytes_ && used_ + bytes > base::MemoryPressure::Usable(limit))
    return false;
  used_ += bytes;
  reservation->bytes_ += bytes;
  return true;
}

bool MemoryBudget::Reservation::Reserve(size_t bytes) {
  const std::lock_guard lock(budget_->mutex_);
  return budget_->Grant(this, bytes, budget_->bytes_max_);
}

bool MemoryBudget::Reservation::ReserveIfFree(size_t bytes) {
  const std::lock_guard lock(budget_->mutex_);
  return budget_->waiters_.empty() && budget_->Grant(this, bytes, budget_->read_bytes_max_);
}

void MemoryBudget::Reservation::Await(size_t bytes, std::function<void(bool)> done) {
  // Copies the pointer, because this reservation may be destroyed as soon as it is queued.
  const std::shared_ptr<MemoryBudget> budget = budget_;
  std::unique_lock lock(budget->mutex_);
  budget->waiters_.push_back(
      {this, bytes, budget->runtime_->Now() + kMemoryWaitMax, std::move(done)});
  lock.unlock();
  budget->timer_.Wake();
}

void MemoryBudget::Reservation::Release(size_t bytes) {
  if (bytes == 0) return;
  std::unique_lock lock(budget_->mutex_);
  budget_->used_ -= bytes;
  bytes_ -= bytes;
  const bool has_waiters = !budget_->waiters_.empty();
  lock.unlock();
  if (has_waiters) budget_->timer_.Wake();
}

absl::Duration MemoryBudget::ServeWaiters() {
  std::unique_lock lock(mutex_);
  while (!waiters_.empty()) {
    Waiter& first = waiters_.front();
    const absl::Duration left = first.until - runtime_->Now();
    const bool granted = Grant(first.reservation, first.bytes, read_bytes_max_);
    if (!granted && left > absl::ZeroDuration()) return left;
    const std::function<void(bool)> done = std::move(first.done);
    waiters_.pop_front();
    lock.unlock();
    done(granted);
    lock.lock();
  }
  return base::Timer::kUntilWoken;
}

}  // namespace holdfast::workers_kv
