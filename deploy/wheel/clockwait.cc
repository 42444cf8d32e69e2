#include "deploy/wheel/clockwait.h"

#include <dlfcn.h>

namespace {

// The library does not export its own definition, so this finds only that of the machine's glibc.
const auto kOfGlibc = reinterpret_cast<decltype(&pthread_cond_clockwait)>(
    dlsym(RTLD_DEFAULT, "pthread_cond_clockwait"));

// In glibc 2.28 and 2.29, this bit is all that pthread_condattr_setclock changes in a condition.
constexpr unsigned kMonotonicBit = 2;

}  // namespace

// libstdc++ passes only CLOCK_MONOTONIC. The condition keeps that clock, which is safe because the
// library never waits for a time of the wall clock (base/steady.h).
int pthread_cond_clockwait(pthread_cond_t* condition, pthread_mutex_t* mutex, clockid_t clock,
                           const timespec* deadline) {
  if (kOfGlibc != nullptr) return kOfGlibc(condition, mutex, clock, deadline);
  __atomic_fetch_or(&condition->__data.__wrefs, kMonotonicBit, __ATOMIC_RELAXED);
  return pthread_cond_timedwait(condition, mutex, deadline);
}
