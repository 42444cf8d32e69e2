// Simulates POSIX threads and futexes. No thread is interrupted between two waits, so none of this
// needs an atomic operation.
#include <link.h>
#include <linux/futex.h>
#include <pthread.h>
#include <sched.h>
#include <sys/random.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <cstdarg>
#include <cstring>

#include "base/check.h"
#include "tests/simulation/kernel/internal.h"

namespace holdfast::simulation::kernel {
namespace {

constexpr Nanos kYieldTime = 20'000;
// The bit with which the C library marks a condition variable that uses the monotonic clock.
constexpr unsigned kMonotonicCondition = 2;
constexpr int kMutexKindMask = 3;
enum LockState : int { kUnlocked, kLocked, kContended };
enum OnceState : int { kNotRun, kRunning, kDone };

constinit bool switches_at_locks = false;
// Some locks are shared by all processes, so a thread must not be killed while it holds one.
constinit thread_local int locks_held = 0;

// gRPC has one set of threads for the whole real process. They must outlive every simulated
// process.
bool BelongsToGrpc(void* (*body)(void*)) {
  dl_find_object found = {};
  return _dl_find_object(reinterpret_cast<void*>(body), &found) == 0 &&
         std::strstr(found.dlfo_link_map->l_name, "libgpr") != nullptr;
}

int WaitOnCondition(pthread_cond_t* condition, pthread_mutex_t* mutex, Nanos deadline) {
  pthread_mutex_unlock(mutex);
  const bool signaled = Wait(condition, deadline);
  pthread_mutex_lock(mutex);
  return signaled ? 0 : ETIMEDOUT;
}

long Futex(const int* word, int operation, int value, const timespec* time) {
  const int command = operation & FUTEX_CMD_MASK;
  if (command == FUTEX_WAKE) return Wake(word, value);
  CHECK(command == FUTEX_WAIT || command == FUTEX_WAIT_BITSET);
  if (*word != value) return Fail(EAGAIN);
  Nanos deadline = kForever;
  if (time != nullptr && command == FUTEX_WAIT) {
    deadline = Clock() + ToNanos(*time);
  } else if (time != nullptr) {
    deadline =
        DeadlineAt((operation & FUTEX_CLOCK_REALTIME) ? CLOCK_REALTIME : CLOCK_MONOTONIC, *time);
  }
  return Wait(word, deadline) ? 0 : Fail(ETIMEDOUT);
}

}  // namespace

extern "C" {

int pthread_create(pthread_t* thread, const pthread_attr_t* attributes, void* (*body)(void*),
                   void* argument) noexcept {
  CHECK(Simulating());
  *thread = StartThread(BelongsToGrpc(body) ? SharedProcess() : ThisProcess(), body, argument);
  int state = PTHREAD_CREATE_JOINABLE;
  if (attributes != nullptr) pthread_attr_getdetachstate(attributes, &state);
  if (state == PTHREAD_CREATE_DETACHED) DetachThread(*thread);
  return 0;
}

int pthread_join(pthread_t thread, void** result) {
  void* const returned = JoinThread(thread);
  if (result != nullptr) *result = returned;
  return 0;
}

int pthread_detach(pthread_t thread) noexcept {
  DetachThread(thread);
  return 0;
}

int pthread_setname_np(pthread_t, const char*) noexcept { return 0; }
int pthread_getcpuclockid(pthread_t, clockid_t*) noexcept { return ENOENT; }

// All simulated threads run on one real thread, whose signal mask none of them may change.
int pthread_sigmask(int how, const sigset_t* signals, sigset_t* before) noexcept {
  static auto* const original = Original<int(int, const sigset_t*, sigset_t*)>("pthread_sigmask");
  if (!Simulating()) return original(how, signals, before);
  return before != nullptr ? sigemptyset(before) : 0;
}

int sched_yield() noexcept {
  if (Simulating()) Wait(&kYieldTime, Clock() + kYieldTime);
  return 0;
}

int pthread_mutex_trylock(pthread_mutex_t* mutex) noexcept {
  auto& state = mutex->__data;
  const bool is_recursive = (state.__kind & kMutexKindMask) == PTHREAD_MUTEX_RECURSIVE;
  if (state.__lock == kUnlocked) {
    state.__lock = kLocked;
    if (is_recursive) state.__owner = ThreadNumber();
  } else if (!is_recursive || state.__owner != ThreadNumber()) {
    return EBUSY;
  }
  ++state.__count;
  if (switches_at_locks) ++locks_held;
  return 0;
}

int pthread_mutex_lock(pthread_mutex_t* mutex) noexcept {
  if (switches_at_locks && locks_held == 0) MaybePreempt();
  while (pthread_mutex_trylock(mutex) != 0) {
    mutex->__data.__lock = kContended;
    Wait(mutex);
  }
  return 0;
}

int pthread_mutex_unlock(pthread_mutex_t* mutex) noexcept {
  if (switches_at_locks) --locks_held;
  if (--mutex->__data.__count > 0) return 0;
  if (mutex->__data.__lock == kContended) Wake(mutex);
  mutex->__data.__lock = kUnlocked;
  return 0;
}

int pthread_cond_wait(pthread_cond_t* condition, pthread_mutex_t* mutex) {
  return WaitOnCondition(condition, mutex, kForever);
}

int pthread_cond_clockwait(pthread_cond_t* condition, pthread_mutex_t* mutex, clockid_t clock,
                           const timespec* until) {
  return WaitOnCondition(condition, mutex, DeadlineAt(clock, *until));
}

int pthread_cond_timedwait(pthread_cond_t* condition, pthread_mutex_t* mutex,
                           const timespec* until) {
  const bool monotonic = (condition->__data.__wrefs & kMonotonicCondition) != 0;
  return pthread_cond_clockwait(condition, mutex, monotonic ? CLOCK_MONOTONIC : CLOCK_REALTIME,
                                until);
}

int pthread_cond_signal(pthread_cond_t* condition) noexcept {
  Wake(condition, 1);
  return 0;
}

int pthread_cond_broadcast(pthread_cond_t* condition) noexcept {
  Wake(condition);
  return 0;
}

int pthread_rwlock_rdlock(pthread_rwlock_t* lock) noexcept {
  while (lock->__data.__writers != 0) Wait(lock);
  ++lock->__data.__readers;
  return 0;
}

int pthread_rwlock_wrlock(pthread_rwlock_t* lock) noexcept {
  while (lock->__data.__writers != 0 || lock->__data.__readers != 0) Wait(lock);
  lock->__data.__writers = 1;
  return 0;
}

int pthread_rwlock_unlock(pthread_rwlock_t* lock) noexcept {
  --(lock->__data.__writers != 0 ? lock->__data.__writers : lock->__data.__readers);
  Wake(lock);
  return 0;
}

int pthread_once(pthread_once_t* once, void (*function)()) {
  while (*once == kRunning) Wait(once);
  if (*once == kDone) return 0;
  *once = kRunning;
  function();
  *once = kDone;
  Wake(once);
  return 0;
}

long syscall(long number, ...) noexcept {
  va_list list;
  va_start(list, number);
  void* const first = va_arg(list, void*);
  const long second = va_arg(list, long);
  const long third = va_arg(list, long);
  void* const fourth = va_arg(list, void*);
  const long fifth = va_arg(list, long);
  const long sixth = va_arg(list, long);
  va_end(list);
  if (Simulating() && number == SYS_futex) {
    return Futex(static_cast<int*>(first), static_cast<int>(second), static_cast<int>(third),
                 static_cast<timespec*>(fourth));
  }
  if (Simulating() && number == SYS_gettid) return ThreadNumber();
  if (Simulating() && number == SYS_getrandom) return getrandom(first, second, 0);
  return Real(number, first, second, third, fourth, fifth, sixth);
}

}  // extern "C"

}  // namespace holdfast::simulation::kernel

void holdfast::simulation::SwitchAtLocks() { kernel::switches_at_locks = true; }
