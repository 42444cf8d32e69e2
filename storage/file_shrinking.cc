#include "storage/file_shrinking.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <thread>

namespace holdfast::storage {
namespace {

// After each step, the disk is left to others for this many times the duration of that step.
constexpr int kPauseSteps = 3;

// The kernel grants a write lease only if no other descriptor in any process has the file open. If
// the file is opened during the lease (through /proc), the holder gets a signal. That is set to
// SIGURG, because the default SIGIO would kill the process.
bool IsOnlyOpener(int fd) {
  return ::fcntl(fd, F_SETSIG, SIGURG) == 0 && ::fcntl(fd, F_SETLEASE, F_WRLCK) == 0 &&
         ::fcntl(fd, F_SETLEASE, F_UNLCK) == 0;
}

}  // namespace

void ShrinkRemovedFile(int fd) {
  using Clock = std::chrono::steady_clock;
  constexpr auto kStep = static_cast<off_t>(kShrinkStepBytes);
  struct stat file = {};
  if (::fstat(fd, &file) != 0 || file.st_nlink != 0 || !IsOnlyOpener(fd)) return;
  const Clock::time_point end = Clock::now() + kShrinkTimeMax;
  for (off_t size = file.st_size - kStep; size > 0; size -= kStep) {
    const Clock::time_point begin = Clock::now();
    if (begin >= end || ::ftruncate(fd, size) != 0) return;
    const Clock::time_point now = Clock::now();
    std::this_thread::sleep_until(std::min(end, now + kPauseSteps * (now - begin)));
  }
}

}  // namespace holdfast::storage
