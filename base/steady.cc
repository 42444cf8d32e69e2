#include "base/steady.h"

#include <time.h>

#include <limits>

#include "base/check.h"
#include "base/futex.h"
#include "base/runtime.h"

namespace holdfast::base {

absl::Duration SteadyNow() {
  timespec now;
  CHECK(clock_gettime(CLOCK_MONOTONIC, &now) == 0);
  return absl::DurationFromTimespec(now);
}

absl::Duration SteadyCondVar::Now() {
  return Runtime::current_ != nullptr ? Runtime::current_->Now() : SteadyNow();
}

void SteadyCondVar::Wake(std::atomic<int32_t>* word, int32_t sleepers) {
  Runtime::current_ != nullptr ? Runtime::current_->Unblock(word, sleepers)
                               : FutexWake(word, sleepers);
}

template <class Unlock, class Lock>
bool SteadyCondVar::Sleep(absl::Duration timeout, Unlock unlock, Lock lock) {
  const absl::Duration deadline = timeout == absl::InfiniteDuration() ? timeout : Now() + timeout;
  const int32_t seen = signals_.load(std::memory_order_relaxed);
  waiting_.fetch_add(1, std::memory_order_relaxed);
  unlock();
  const bool in_time = Runtime::current_ != nullptr
                           ? Runtime::current_->Block(&signals_, seen, deadline)
                           : FutexWait(&signals_, seen, deadline);
  lock();
  waiting_.fetch_sub(1, std::memory_order_relaxed);
  return in_time;
}

bool SteadyCondVar::WaitFor(absl::Mutex* mutex, absl::Duration timeout) {
  return Sleep(
      timeout, [mutex]() ABSL_NO_THREAD_SAFETY_ANALYSIS { mutex->Unlock(); },
      [mutex]() ABSL_NO_THREAD_SAFETY_ANALYSIS { mutex->Lock(); });
}

bool SteadyCondVar::WaitFor(std::unique_lock<std::mutex>* lock, absl::Duration timeout) {
  return Sleep(
      timeout, [lock] { lock->unlock(); }, [lock] { lock->lock(); });
}

// A waiter increments waiting_ under the mutex, so a signaller that has held the mutex since then
// sees it.
void SteadyCondVar::Signal() {
  if (waiting_.load(std::memory_order_relaxed) == 0) return;
  signals_.fetch_add(1, std::memory_order_relaxed);
  Wake(&signals_, 1);
}

// Thread safety analysis cannot follow a lock that is passed by pointer.
void SteadyCondVar::ReleaseAndSignal(absl::ReleasableMutexLock* lock)
    ABSL_NO_THREAD_SAFETY_ANALYSIS {
  std::atomic<int32_t>* const word = &signals_;
  const bool sleeps = waiting_.load(std::memory_order_relaxed) > 0;
  word->fetch_add(1, std::memory_order_relaxed);
  lock->Release();
  if (sleeps) Wake(word, 1);  // The kernel uses only the address.
}

void SteadyCondVar::SignalAll() {
  if (waiting_.load(std::memory_order_relaxed) == 0) return;
  signals_.fetch_add(1, std::memory_order_relaxed);
  Wake(&signals_, std::numeric_limits<int32_t>::max());
}

}  // namespace holdfast::base
