#include "bench/cluster/wall_clock.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#include <atomic>
#include <cstdlib>

#include "absl/time/clock.h"

namespace {

std::atomic<int64_t> own_ahead{0};
// This is constinit because the clock may be read before any constructor has run.
constinit std::atomic<std::atomic<int64_t>*> ahead{&own_ahead};

__attribute__((constructor)) void MapOffsetFile() {
  const char* path = std::getenv(holdfast::kWallAheadFileVariable);
  if (path == nullptr) return;
  const int fd = open(path, O_RDONLY | O_CLOEXEC);
  void* page = mmap(nullptr, sizeof(own_ahead), PROT_READ, MAP_SHARED, fd, 0);
  if (fd < 0 || page == MAP_FAILED) std::abort();
  close(fd);
  ahead = static_cast<std::atomic<int64_t>*>(page);
}

}  // namespace

extern "C" {

void holdfast_test_set_wall_ahead(int64_t seconds) { own_ahead = seconds; }

int clock_gettime(clockid_t clock, timespec* now) noexcept {
  const long result = syscall(SYS_clock_gettime, clock, now);
  if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
    now->tv_sec += ahead.load()->load();
  }
  return static_cast<int>(result);
}

int gettimeofday(timeval* now, void*) noexcept {
  timespec precise;
  clock_gettime(CLOCK_REALTIME, &precise);
  now->tv_sec = precise.tv_sec;
  now->tv_usec = precise.tv_nsec / 1000;
  return 0;
}

time_t time(time_t* now) noexcept {
  timespec precise;
  clock_gettime(CLOCK_REALTIME, &precise);
  if (now != nullptr) *now = precise.tv_sec;
  return precise.tv_sec;
}

}  // extern "C"

// Abseil's own function extrapolates, and so notices a step of the clock up to two seconds late.
absl::Time absl::Now() {
  timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  return absl::TimeFromTimespec(now);
}
