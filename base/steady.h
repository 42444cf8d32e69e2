// Time for waits and for giving up: the kernel's monotonic clock, which nobody sets.
//
// Whoever waits by the wall clock stands still for an hour when it is set back by one, and does not
// wait at all when it is set forward. All timeouts and deadlines of Abseil are such waits in
// Debian's release, gRPC's timers with them; so no source of ours uses one
// (tests/base/steady_waits_test.cc). What is there instead:
//   - with an absl::Mutex, a SteadyCondVar;
//   - with a std::mutex, std::condition_variable::wait_for, which is steady;
//   - for "how long ago", SteadyNow(). How old data is, base/clock.h measures and nothing else;
//   - in the client library, timers of EventLoop and Scheduler, not gRPC's: it is a guest in its
//     process. Our own programs mend Abseil's waits, and so gRPC's, for themselves
//     (steady_absl.cc).
#pragma once

#include <atomic>
#include <cstdint>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"

namespace holdfast::base {

// From an origin that means nothing.
absl::Duration SteadyNow();

// As absl::CondVar. Threads: all. Gone only when nobody waits.
class SteadyCondVar {
 public:
  // Both may return for no reason.
  void Wait(absl::Mutex* mutex) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex) {
    WaitFor(mutex, absl::InfiniteDuration());
  }
  // False: `timeout` is over. The lock is had again in any case.
  bool WaitFor(absl::Mutex* mutex, absl::Duration timeout) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex);

  // Waits until `done()` holds, and for `timeout` at most: what it says then.
  template <class Done>
  bool WaitFor(absl::Mutex* mutex, absl::Duration timeout, Done done)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex) {
    const absl::Duration give_up = SteadyNow() + timeout;
    while (!done()) {
      if (!WaitFor(mutex, give_up - SteadyNow())) return done();
    }
    return true;
  }

  // REQUIRES: the mutex is held, or was since what is waited for has changed.
  void Signal();
  void SignalAll();
  // Lets go of the mutex first: a sleeper that is woken under it takes the signaller's core, and
  // then spins on the lock that the signaller cannot give back. Touches neither once the mutex is
  // free.
  void ReleaseAndSignal(absl::ReleasableMutexLock* lock);

 private:
  // A sleeper that has let go of the mutex and is not asleep yet finds another number here.
  std::atomic<int32_t> signals_{0};
  std::atomic<int32_t> waiting_{0};
};

}  // namespace holdfast::base
