// The internal interface between the parts of the simulated operating system (kernel.h), which
// replaces the C library's threads, clocks, sockets and file syncs.
#pragma once

#include <dlfcn.h>
#include <pthread.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <sys/uio.h>

#include <cerrno>
#include <cstdint>
#include <ctime>
#include <functional>
#include <limits>

#include "tests/simulation/kernel/kernel.h"

namespace holdfast::simulation::kernel {

using Nanos = int64_t;  // Virtual nanoseconds since the start of the run.
inline constexpr Nanos kForever = std::numeric_limits<Nanos>::max();
inline constexpr Nanos kMillisecond = 1'000'000;
inline constexpr Nanos kSecond = 1'000'000'000;
// Host numbers start at 1 and are below this. AddHost CHECK-fails beyond that.
inline constexpr int kHostsMax = 64;

// --- Access to the real operating system ---

// Sets errno and returns -1, as a failed system call does.
inline long Fail(int error) {
  errno = error;
  return -1;
}

// Makes a system call directly, without the C library, whose functions this program replaces.
inline long RealCall(long number, long a = 0, long b = 0, long c = 0, long d = 0, long e = 0,
                     long f = 0) {
  long result = 0;
  asm volatile("mov %5, %%r10; mov %6, %%r8; mov %7, %%r9; syscall"
               : "=a"(result)
               : "a"(number), "D"(a), "S"(b), "d"(c), "g"(d), "g"(e), "g"(f)
               : "rcx", "r8", "r9", "r10", "r11", "memory");
  return result < 0 && result > -4096 ? Fail(static_cast<int>(-result)) : result;
}

// Like RealCall, but casts each argument to long.
template <class... Arguments>
long Real(long number, Arguments... arguments) {
  return RealCall(number, (long)arguments...);
}

// Returns the C library's own definition of a function that this program replaces.
template <class Function>
Function* Original(const char* name) {
  return reinterpret_cast<Function*>(dlsym(RTLD_NEXT, name));
}

// --- heap.cc ---

// Switches to a new heap, so that later addresses depend only on the allocations that follow.
void BeginFreshHeap();

// --- threads.cc ---

// Returns false in the program that starts the runs, whose calls go to the real system.
bool Simulating();
Nanos Clock();
// Like Clock, but advances the time a little, so that a loop that polls the clock ends.
Nanos ReadClock();
// Returns the next number from the scheduler's seeded generator.
uint64_t Random();
// Adds a value to the hash that TraceDigest returns.
void MixIntoDigest(uint64_t value);

// Waits until Wake is called with the same key. Returns false if the deadline came first.
bool Wait(const void* key, Nanos deadline = kForever);
// Wakes up to `threads` threads that wait for `key`, and returns how many it woke.
int Wake(const void* key, int threads = std::numeric_limits<int>::max());
// Occasionally lets other threads run, if the calling thread belongs to a member.
void MaybePreempt();
// Runs `event` at that time, during a switch between threads. The event must not wait.
void ScheduleEvent(Nanos time, std::function<void()> event);

// Creates a simulated thread of `process`, which runs `body(argument)` when it is scheduled.
pthread_t StartThread(Process* process, void* (*body)(void*), void* argument);
void* JoinThread(pthread_t thread);
void DetachThread(pthread_t thread);
// Returns a number that identifies the calling thread. It is never 0.
int ThreadNumber();
// Sets whether the calling thread works for other processes too. While it does, it keeps running
// even if its own process ends.
void SetServesOthers(bool serves);
// Switches away from the calling thread forever, because its process has ended.
[[noreturn]] void AbandonThread();
// Sets up the scheduler with `seed`, calls `start` to create the first thread, and then runs the
// simulated threads.
[[noreturn]] void RunThreads(uint64_t seed, const std::function<void()>& start);

// --- processes.cc ---

// Returns the process that owns gRPC's threads, which serve all processes. It is never killed.
Process* SharedProcess();
// REQUIRES: a process with this id has been started.
Process* FindProcess(int id);
// Returns null if no host has this number.
Host* FindHost(int number);

// --- time_calls.cc ---

Nanos ToNanos(const timespec& time);
// Returns the virtual time at which the calling process's `clock` will show `time`.
Nanos DeadlineAt(clockid_t clock, const timespec& time);
// Returns what the calling process's `clock` shows now.
Nanos ClockValue(clockid_t clock);

// --- network.cc ---

// With `silently`, the peers are not notified, as in a power cut.
void CloseSocketsOf(const Process* process, bool silently);

// --- disks.cc ---

// Like pwrite(), but an offset of -1 writes at the file's current position.
long WriteToFile(int fd, const void* bytes, size_t size, off_t offset);
long CloseFile(int fd);
void CloseFilesOf(const Process* process);
// For each file of the host, undoes the unsynced writes from a random one on. The first of them may
// be torn at a sector boundary.
void LoseUnsyncedWrites(const Host* host);

}  // namespace holdfast::simulation::kernel
