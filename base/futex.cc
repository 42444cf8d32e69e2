#include "base/futex.h"

#include <linux/futex.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "base/check.h"

namespace holdfast::base {
namespace {

static_assert(sizeof(std::atomic<int32_t>) == sizeof(int32_t));

// Preserves errno, because a caller may wait between a failed operation and reading its errno.
class KeepErrno {
 public:
  ~KeepErrno() { errno = saved_; }

 private:
  const int saved_ = errno;
};

}  // namespace

bool FutexWait(std::atomic<int32_t>* word, int32_t expected, absl::Duration deadline) {
  const KeepErrno keep;
  const timespec until = absl::ToTimespec(std::max(deadline, absl::ZeroDuration()));
  // With FUTEX_WAIT_BITSET the timeout is absolute. Without FUTEX_CLOCK_REALTIME it refers to
  // CLOCK_MONOTONIC.
  const long result = syscall(SYS_futex, word, FUTEX_WAIT_BITSET | FUTEX_PRIVATE_FLAG, expected,
                              deadline == absl::InfiniteDuration() ? nullptr : &until, nullptr,
                              FUTEX_BITSET_MATCH_ANY);
  if (result == 0) return true;
  CHECK(errno == ETIMEDOUT || errno == EAGAIN || errno == EINTR);
  return errno != ETIMEDOUT;
}

void FutexWake(std::atomic<int32_t>* word, int32_t sleepers) {
  const KeepErrno keep;
  syscall(SYS_futex, word, FUTEX_WAKE | FUTEX_PRIVATE_FLAG, sleepers);
}

}  // namespace holdfast::base
