// Makes all of Abseil's timed waits in this program use the monotonic clock.
//
// In Debian's release, Abseil always sleeps on the wall clock, and gRPC's timers (deadlines,
// keepalive, reconnecting, grpc::Alarm) are such waits. If the clock is set back by an hour, none
// of them fires for an hour. Abseil lets a program replace the two functions of its per-thread
// semaphore, on which all its other waits are built. These replacements convert a deadline into a
// duration when the wait begins, so later changes of the wall clock have no effect.
//
// Holdfast's own programs link this file as an object file, because nothing refers to it by name.
#include <atomic>
#include <cstdint>

#include "absl/base/config.h"
#include "absl/base/internal/thread_identity.h"
#include "absl/synchronization/internal/create_thread_identity.h"
#include "absl/synchronization/internal/kernel_timeout.h"
#include "absl/synchronization/internal/per_thread_sem.h"
#include "absl/synchronization/internal/waiter.h"
#include "absl/time/clock.h"
#include "absl/time/time.h"
#include "base/futex.h"
#include "base/steady.h"

namespace {

using absl::base_internal::ThreadIdentity;
using absl::synchronization_internal::KernelTimeout;
using absl::synchronization_internal::Waiter;

// This file replaces private functions of one release, and is compiled only for that one.
static_assert(ABSL_LTS_RELEASE_VERSION == 20220623);
// The replacements reuse the storage of Abseil's own semaphore. In futex mode, that is one integer
// that starts at 0, and Abseil itself only ever wakes the threads that sleep on it.
static_assert(ABSL_WAITER_MODE == ABSL_WAITER_MODE_FUTEX);
static_assert(sizeof(Waiter) == sizeof(std::atomic<int32_t>));

std::atomic<int32_t>* PostsOf(ThreadIdentity* thread) {
  return reinterpret_cast<std::atomic<int32_t>*>(thread->waiter_state.data);
}

absl::Duration SteadyDeadline(KernelTimeout timeout) {
  if (!timeout.has_timeout()) return absl::InfiniteDuration();
  const absl::Time wall = absl::TimeFromTimespec(timeout.MakeAbsTimespec());
  return holdfast::base::SteadyNow() + (wall - absl::Now());
}

bool TakePost(std::atomic<int32_t>* posts) {
  int32_t count = posts->load(std::memory_order_relaxed);
  while (count > 0) {
    if (posts->compare_exchange_weak(count, count - 1, std::memory_order_acquire,
                                     std::memory_order_relaxed)) {
      return true;
    }
  }
  return false;
}

}  // namespace

extern "C" {

void ABSL_INTERNAL_C_SYMBOL(AbslInternalPerThreadSemPost)(ThreadIdentity* thread) {
  std::atomic<int32_t>* const posts = PostsOf(thread);
  if (posts->fetch_add(1, std::memory_order_release) == 0) holdfast::base::FutexWake(posts, 1);
}

// Returns true if the semaphore was posted, and false on a timeout.
bool ABSL_INTERNAL_C_SYMBOL(AbslInternalPerThreadSemWait)(KernelTimeout timeout) {
  std::atomic<int32_t>* const posts =
      PostsOf(absl::synchronization_internal::GetOrCreateCurrentThreadIdentity());
  if (TakePost(posts)) return true;
  const absl::Duration deadline = SteadyDeadline(timeout);
  while (holdfast::base::FutexWait(posts, 0, deadline)) {
    if (TakePost(posts)) return true;
  }
  return TakePost(posts);
}

}  // extern "C"
