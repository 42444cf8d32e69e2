// Waits and timeouts that use the kernel's monotonic clock, which cannot be set.
//
// A wait on the wall clock stalls for an hour if the clock is set back by an hour, and returns at
// once if it is set forward. In Debian's release, all of Abseil's timeouts and deadlines are such
// waits, and so are gRPC's timers. Holdfast's code therefore never uses them, which
// tests/base/steady_waits_test.cc enforces. Instead:
//   - To wait, use a SteadyCondVar.
//   - To measure elapsed time, use Runtime::Now() or SteadyNow(). The age of data is measured only
//     with base/clock.h.
//   - In the client library, use the timers of EventLoop and Scheduler instead of gRPC's, because
//     the library does not control the process that it runs in. Holdfast's own programs replace
//     Abseil's waits, and thereby gRPC's (steady_absl.cc).
#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"

namespace holdfast::base {

// Reads the monotonic clock. Its origin is arbitrary.
absl::Duration SteadyNow();

// A condition variable for an absl::Mutex or a std::unique_lock, which is held when a wait begins
// and when it returns. A thread waits through the Runtime that started it (base/runtime.h), so
// tests can run it in virtual time.
//
// It is thread-safe, and must not be destroyed while a thread waits on it.
class SteadyCondVar {
 public:
  // These may wake up spuriously. WaitFor returns false if `timeout` has expired.
  bool WaitFor(absl::Mutex* mutex, absl::Duration timeout) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex);
  bool WaitFor(std::unique_lock<std::mutex>* lock, absl::Duration timeout);
  template <class Lock>
  void Wait(Lock* lock) ABSL_NO_THREAD_SAFETY_ANALYSIS {
    WaitFor(lock, absl::InfiniteDuration());
  }

  // These wait until `done()` is true. WaitFor returns the final value of `done()`.
  template <class Lock, class Done>
  void Wait(Lock* lock, Done done) ABSL_NO_THREAD_SAFETY_ANALYSIS {
    while (!done()) Wait(lock);
  }
  template <class Lock, class Done>
  bool WaitFor(Lock* lock, absl::Duration timeout, Done done) ABSL_NO_THREAD_SAFETY_ANALYSIS {
    if (done()) return true;
    const absl::Duration expires_at = Now() + timeout;
    while (WaitFor(lock, expires_at - Now())) {
      if (done()) return true;
    }
    return done();
  }

  // REQUIRES: the caller holds the mutex, or has held it since the awaited condition changed.
  void Signal();
  void SignalAll();
  // Releases the mutex before it wakes a waiter. A waiter that is woken under the mutex takes the
  // signaller's core, and then spins on a lock that the signaller cannot release. Once the mutex is
  // released, this function accesses neither the mutex nor the condition variable.
  void ReleaseAndSignal(absl::ReleasableMutexLock* lock);

 private:
  static absl::Duration Now();
  static void Wake(std::atomic<int32_t>* word, int32_t sleepers);
  template <class Unlock, class Lock>
  bool Sleep(absl::Duration timeout, Unlock unlock, Lock lock);

  // Each signal increments this, so a waiter that has released the mutex but is not asleep yet
  // notices the signal.
  std::atomic<int32_t> signals_{0};
  std::atomic<int32_t> waiting_{0};
};

}  // namespace holdfast::base
