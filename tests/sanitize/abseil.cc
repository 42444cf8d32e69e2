// Makes the synchronization in Abseil visible to ThreadSanitizer: Mutex, CondVar, Notification,
// BlockingCounter and the reference count of a Status. gRPC uses Abseil's locks, so they become
// visible too.
#include <atomic>
#include <cstdint>

#include "absl/status/status.h"
#include "absl/synchronization/blocking_counter.h"
#include "absl/synchronization/mutex.h"
#include "absl/synchronization/notification.h"
#include "tests/sanitize/interpose.h"

namespace absl {
ABSL_NAMESPACE_BEGIN
namespace {

using holdfast::sanitize::Acquire;
using holdfast::sanitize::Original;
using holdfast::sanitize::Release;
using synchronization_internal::KernelTimeout;

// Readers release a separate address, which only writers acquire. Two readers therefore stay
// unordered, and a write under a reader lock is reported as a race.
const void* ReadersOf(const Mutex* mutex) { return reinterpret_cast<const char*>(mutex) + 1; }

void AcquireAsWriter(const Mutex* mutex) {
  Acquire(mutex);
  Acquire(ReadersOf(mutex));
}

}  // namespace

void Mutex::Lock() {
  static const auto original = Original<void(Mutex*)>("_ZN4absl7debian35Mutex4LockEv");
  original(this);
  AcquireAsWriter(this);
}

bool Mutex::TryLock() {
  static const auto original = Original<bool(Mutex*)>("_ZN4absl7debian35Mutex7TryLockEv");
  const bool locked = original(this);
  if (locked) AcquireAsWriter(this);
  return locked;
}

void Mutex::Unlock() {
  static const auto original = Original<void(Mutex*)>("_ZN4absl7debian35Mutex6UnlockEv");
  Release(this);
  original(this);
}

void Mutex::ReaderLock() {
  static const auto original = Original<void(Mutex*)>("_ZN4absl7debian35Mutex10ReaderLockEv");
  original(this);
  Acquire(this);
}

void Mutex::ReaderUnlock() {
  static const auto original = Original<void(Mutex*)>("_ZN4absl7debian35Mutex12ReaderUnlockEv");
  Release(ReadersOf(this));
  original(this);
}

// Every form of Await waits here.
bool Mutex::AwaitCommon(const Condition& cond, KernelTimeout t) {
  static const auto original = Original<bool(Mutex*, const Condition&, KernelTimeout)>(
      "_ZN4absl7debian35Mutex11AwaitCommonERKNS0_9ConditionENS0_"
      "24synchronization_internal13KernelTimeoutE");
  Release(this);
  const bool holds = original(this, cond, t);
  AcquireAsWriter(this);
  return holds;
}

// Abseil evaluates a condition with the mutex held, but inside of Unlock and Await, where the
// annotations above have already released it.
bool Condition::Eval() const {
  static const auto original =
      Original<bool(const Condition*)>("_ZNK4absl7debian39Condition4EvalEv");
  AnnotateIgnoreReadsBegin(__FILE__, __LINE__);
  const bool holds = original(this);
  AnnotateIgnoreReadsEnd(__FILE__, __LINE__);
  return holds;
}

// Every form of Wait waits here.
bool CondVar::WaitCommon(Mutex* mutex, KernelTimeout t) {
  static const auto original = Original<bool(CondVar*, Mutex*, KernelTimeout)>(
      "_ZN4absl7debian37CondVar10WaitCommonEPNS0_5MutexENS0_"
      "24synchronization_internal13KernelTimeoutE");
  Release(mutex);
  const bool timed_out = original(this, mutex, t);
  AcquireAsWriter(mutex);
  return timed_out;
}

// Annotates the address of the flag, because the inline HasBeenNotified acquires that address
// itself.
void Notification::Notify() {
  static const auto original =
      Original<void(Notification*)>("_ZN4absl7debian312Notification6NotifyEv");
  Release(&notified_yet_);
  original(this);
}

void Notification::WaitForNotification() const {
  static const auto original =
      Original<void(const Notification*)>("_ZNK4absl7debian312Notification19WaitForNotificationEv");
  original(this);
  Acquire(&notified_yet_);
}

bool Notification::WaitForNotificationWithTimeout(Duration timeout) const {
  static const auto original = Original<bool(const Notification*, Duration)>(
      "_ZNK4absl7debian312Notification30WaitForNotificationWithTimeoutENS0_8DurationE");
  const bool notified = original(this, timeout);
  if (notified) Acquire(&notified_yet_);
  return notified;
}

bool BlockingCounter::DecrementCount() {
  static const auto original =
      Original<bool(BlockingCounter*)>("_ZN4absl7debian315BlockingCounter14DecrementCountEv");
  Release(&count_);
  return original(this);
}

void BlockingCounter::Wait() {
  static const auto original =
      Original<void(BlockingCounter*)>("_ZN4absl7debian315BlockingCounter4WaitEv");
  original(this);
  Acquire(&count_);
}

// Decrements the reference count as Abseil does, but in instrumented code. Abseil still drops the
// last reference.
void Status::UnrefNonInlined(uintptr_t rep) {
  static const auto original =
      Original<void(uintptr_t)>("_ZN4absl7debian36Status15UnrefNonInlinedEm");
  std::atomic<int32_t>& references = RepToPointer(rep)->ref;
  if (references.fetch_sub(1, std::memory_order_acq_rel) > 1) return;
  references.store(1, std::memory_order_relaxed);
  original(rep);
}

ABSL_NAMESPACE_END
}  // namespace absl
