#include "base/steady.h"

#include <time.h>

#include <limits>

#include "base/check.h"
#include "base/futex.h"

namespace holdfast::base {

absl::Duration SteadyNow() {
  timespec now;
  CHECK(clock_gettime(CLOCK_MONOTONIC, &now) == 0);
  return absl::DurationFromTimespec(now);
}

bool SteadyCondVar::WaitFor(absl::Mutex* mutex, absl::Duration timeout) {
  const absl::Duration deadline = SteadyNow() + timeout;
  const int32_t seen = signals_.load(std::memory_order_relaxed);
  waiting_.fetch_add(1, std::memory_order_relaxed);
  mutex->Unlock();
  const bool in_time = FutexWait(&signals_, seen, deadline);
  mutex->Lock();
  waiting_.fetch_sub(1, std::memory_order_relaxed);
  return in_time;
}

// Whoever waits has counted itself under the mutex, so a signaller who held it since knows of him.
void SteadyCondVar::Signal() {
  if (waiting_.load(std::memory_order_relaxed) == 0) return;
  signals_.fetch_add(1, std::memory_order_relaxed);
  FutexWake(&signals_, 1);
}

// The analysis cannot follow a lock that is passed by pointer.
void SteadyCondVar::ReleaseAndSignal(absl::ReleasableMutexLock* lock)
    ABSL_NO_THREAD_SAFETY_ANALYSIS {
  std::atomic<int32_t>* const word = &signals_;
  const bool sleeps = waiting_.load(std::memory_order_relaxed) > 0;
  word->fetch_add(1, std::memory_order_relaxed);
  lock->Release();
  if (sleeps) FutexWake(word, 1);  // the kernel only uses the address
}

void SteadyCondVar::SignalAll() {
  if (waiting_.load(std::memory_order_relaxed) == 0) return;
  signals_.fetch_add(1, std::memory_order_relaxed);
  FutexWake(&signals_, std::numeric_limits<int32_t>::max());
}

}  // namespace holdfast::base
