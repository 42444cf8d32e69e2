// Makes every timed wait of Abseil's in this program one by the steady clock.
//
// Abseil sleeps by the wall clock in Debian's release, whatever it was asked for, and gRPC's timers
// (deadlines, keepalive, reconnecting, grpc::Alarm) are such waits: set the clock back by an hour,
// and none of them fires for an hour. Abseil leaves two functions for a program to replace, the
// semaphore that each thread has; everything else of it stands on them. Here a deadline is turned
// into a duration when the wait begins, and what happens to the wall clock later does not count.
//
// Linked into programs of our own as an object: nothing refers to it by name.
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
// The place of its own semaphore is ours then. It begins with one number, at 0, and Abseil itself
// only ever wakes whoever sleeps on that.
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

// True: posted. False: the time is over.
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
