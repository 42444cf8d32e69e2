// Keeps the locks of the libraries listed in thread.supp visible to ThreadSanitizer.
// `called_from_lib` makes it ignore every call that comes directly from such a library, including
// pthread_mutex_lock. These functions only forward each call, so that it comes from the program
// instead.
#include <pthread.h>

#include "tests/sanitize/interpose.h"

#define HOLDFAST_PASS_ON(name, ...)                                                   \
  static const auto original = holdfast::sanitize::Original<decltype(::name)>(#name); \
  return original(__VA_ARGS__)

extern "C" {

int pthread_mutex_lock(pthread_mutex_t* mutex) noexcept {
  HOLDFAST_PASS_ON(pthread_mutex_lock, mutex);
}
int pthread_mutex_trylock(pthread_mutex_t* mutex) noexcept {
  HOLDFAST_PASS_ON(pthread_mutex_trylock, mutex);
}
int pthread_mutex_unlock(pthread_mutex_t* mutex) noexcept {
  HOLDFAST_PASS_ON(pthread_mutex_unlock, mutex);
}
int pthread_mutex_destroy(pthread_mutex_t* mutex) noexcept {
  HOLDFAST_PASS_ON(pthread_mutex_destroy, mutex);
}

int pthread_cond_wait(pthread_cond_t* cond, pthread_mutex_t* mutex) {
  HOLDFAST_PASS_ON(pthread_cond_wait, cond, mutex);
}
int pthread_cond_timedwait(pthread_cond_t* cond, pthread_mutex_t* mutex, const timespec* until) {
  HOLDFAST_PASS_ON(pthread_cond_timedwait, cond, mutex, until);
}
int pthread_cond_clockwait(pthread_cond_t* cond, pthread_mutex_t* mutex, clockid_t clock,
                           const timespec* until) {
  HOLDFAST_PASS_ON(pthread_cond_clockwait, cond, mutex, clock, until);
}

}  // extern "C"
