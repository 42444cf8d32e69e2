// Simulates clocks, sleeps and random numbers.
#include <sys/random.h>
#include <sys/time.h>
#include <sys/timex.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <ctime>

#include "tests/simulation/kernel/internal.h"

namespace holdfast::simulation {
namespace kernel {
namespace {

constexpr Nanos kWallClockAtStart = 1'800'000'000 * kSecond;
constexpr Nanos kUptimeAtStart = 100 * kSecond;
constexpr long kClockErrorMicroseconds = 50'000;

Nanos OffsetOf(clockid_t clock) {
  const Host* const host = ThisProcess()->host;
  if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) {
    return kWallClockAtStart + absl::ToInt64Nanoseconds(host->clock_error);
  }
  const bool restarts =
      host->runs_member && (clock == CLOCK_BOOTTIME || clock == CLOCK_MONOTONIC_RAW);
  return kUptimeAtStart - (restarts ? absl::ToInt64Nanoseconds(host->booted_at) : 0);
}

void SleepNanos(Nanos duration) {
  const Nanos deadline = duration >= kForever - Clock() ? kForever : Clock() + duration;
  Wait(&deadline, deadline);
}

}  // namespace

Nanos ToNanos(const timespec& time) {
  constexpr time_t kSecondsMax = kForever / kSecond / 2;
  return std::min(time.tv_sec, kSecondsMax) * kSecond + time.tv_nsec;
}

Nanos DeadlineAt(clockid_t clock, const timespec& time) { return ToNanos(time) - OffsetOf(clock); }
Nanos ClockValue(clockid_t clock) { return ReadClock() + OffsetOf(clock); }

extern "C" {

int clock_gettime(clockid_t clock, timespec* time) noexcept {
  if (!Simulating()) return Real(SYS_clock_gettime, clock, time);
  const Nanos value = ClockValue(clock);
  *time = {value / kSecond, value % kSecond};
  return 0;
}

int gettimeofday(timeval* time, void*) noexcept {
  timespec now = {};
  clock_gettime(CLOCK_REALTIME, &now);
  *time = {now.tv_sec, now.tv_nsec / 1000};
  return 0;
}

time_t time(time_t* result) noexcept {
  timespec now = {};
  clock_gettime(CLOCK_REALTIME, &now);
  if (result != nullptr) *result = now.tv_sec;
  return now.tv_sec;
}

int adjtimex(timex* state) noexcept {
  *state = {};
  state->maxerror = kClockErrorMicroseconds;
  return TIME_OK;
}

int nanosleep(const timespec* duration, timespec* left) {
  if (!Simulating()) return Real(SYS_nanosleep, duration, left);
  SleepNanos(ToNanos(*duration));
  return 0;
}

// The simulation has no signals, so this always times out.
int sigtimedwait(const sigset_t* signals, siginfo_t* info, const timespec* duration) {
  if (!Simulating()) return Real(SYS_rt_sigtimedwait, signals, info, duration, _NSIG / 8);
  SleepNanos(ToNanos(*duration));
  errno = EAGAIN;
  return -1;
}

int usleep(useconds_t microseconds) {
  const timespec duration = absl::ToTimespec(absl::Microseconds(microseconds));
  return nanosleep(&duration, nullptr);
}

ssize_t getrandom(void* bytes, size_t size, unsigned flags) {
  if (!Simulating()) return Real(SYS_getrandom, bytes, size, flags);
  for (size_t done = 0; done < size; done += sizeof(uint64_t)) {
    const uint64_t word = Random();
    std::memcpy(static_cast<char*>(bytes) + done, &word, std::min(sizeof(word), size - done));
  }
  return static_cast<ssize_t>(size);
}

int getentropy(void* bytes, size_t size) { return getrandom(bytes, size, 0) < 0 ? -1 : 0; }
void arc4random_buf(void* bytes, size_t size) noexcept { getentropy(bytes, size); }

}  // extern "C"

}  // namespace kernel

Moment Now() { return absl::Nanoseconds(kernel::Clock()); }
absl::Time TrueTime(Moment moment) {
  return absl::FromUnixNanos(kernel::kWallClockAtStart) + moment;
}
void Sleep(absl::Duration duration) { kernel::SleepNanos(absl::ToInt64Nanoseconds(duration)); }

}  // namespace holdfast::simulation
