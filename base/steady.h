// Time for waits and for giving up: the kernel's monotonic clock, which nobody sets.
//
// Whoever waits by the wall clock stands still for an hour when it is set back by one, and does not
// wait at all when it is set forward. All timeouts and deadlines of Abseil are such waits in
// Debian's release, gRPC's timers with them; so no source of ours uses one
// (tests/base/steady_waits_test.cc). What is there instead:
//   - for a wait, a SteadyCondVar;
//   - for "how long ago", Runtime::Now() or SteadyNow(). How old data is, base/clock.h measures and
//     nothing else;
//   - in the client library, timers of EventLoop and Scheduler, not gRPC's: it is a guest in its
//     process. Our own programs mend Abseil's waits, and so gRPC's, for themselves
//     (steady_absl.cc).
#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"

namespace holdfast::base {

// From an origin that means nothing.
absl::Duration SteadyNow();

// A condition variable for an absl::Mutex or a std::unique_lock, which is held when a wait begins
// and when it ends. A thread waits through the runtime that started it (base/runtime.h).
// Threads: all. It is destroyed only when nobody waits.
class SteadyCondVar {
 public:
  // These may return for no reason. False: `timeout` is over.
  bool WaitFor(absl::Mutex* mutex, absl::Duration timeout) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex);
  bool WaitFor(std::unique_lock<std::mutex>* lock, absl::Duration timeout);
  template <class Lock>
  void Wait(Lock* lock) ABSL_NO_THREAD_SAFETY_ANALYSIS {
    WaitFor(lock, absl::InfiniteDuration());
  }

  // These wait until `done()` holds. The one with a timeout returns what it says at the end.
  template <class Lock, class Done>
  void Wait(Lock* lock, Done done) ABSL_NO_THREAD_SAFETY_ANALYSIS {
    while (!done()) Wait(lock);
  }
  template <class Lock, class Done>
  bool WaitFor(Lock* lock, absl::Duration timeout, Done done) ABSL_NO_THREAD_SAFETY_ANALYSIS {
    if (done()) return true;
    const absl::Duration give_up = Now() + timeout;
    while (WaitFor(lock, give_up - Now())) {
      if (done()) return true;
    }
    return done();
  }

  // REQUIRES: the mutex is held, or was since what is waited for has changed.
  void Signal();
  void SignalAll();
  // Lets go of the mutex first: a sleeper that is woken under it takes the signaller's core, and
  // then spins on the lock that the signaller cannot give back. Touches neither once the mutex is
  // free.
  void ReleaseAndSignal(absl::ReleasableMutexLock* lock);

 private:
  static absl::Duration Now();
  static void Wake(std::atomic<int32_t>* word, int32_t sleepers);
  template <class Unlock, class Lock>
  bool Sleep(absl::Duration timeout, Unlock unlock, Lock lock);

  // A sleeper that has let go of the mutex and is not asleep yet finds another number here.
  std::atomic<int32_t> signals_{0};
  std::atomic<int32_t> waiting_{0};
};

}  // namespace holdfast::base
