// What the parts of the simulated operating system share.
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

using Nanos = int64_t;  // Since the start of the run.
inline constexpr Nanos kForever = std::numeric_limits<Nanos>::max();
inline constexpr Nanos kMillisecond = 1'000'000;
inline constexpr Nanos kSecond = 1'000'000'000;
inline constexpr int kHostsMax = 64;

// --- the real system ---

inline long Fail(int error) {
  errno = error;
  return -1;
}

inline long RealCall(long number, long a = 0, long b = 0, long c = 0, long d = 0, long e = 0,
                     long f = 0) {
  long result = 0;
  asm volatile("mov %5, %%r10; mov %6, %%r8; mov %7, %%r9; syscall"
               : "=a"(result)
               : "a"(number), "D"(a), "S"(b), "d"(c), "g"(d), "g"(e), "g"(f)
               : "rcx", "r8", "r9", "r10", "r11", "memory");
  return result < 0 && result > -4096 ? Fail(static_cast<int>(-result)) : result;
}

template <class... Arguments>
long Real(long number, Arguments... arguments) {
  return RealCall(number, (long)arguments...);
}

// The C library's own definition of a function that this program replaces.
template <class Function>
Function* Original(const char* name) {
  return reinterpret_cast<Function*>(dlsym(RTLD_NEXT, name));
}

// --- heap.cc ---

// From here on, addresses depend only on the allocations that follow.
void BeginFreshHeap();

// --- threads.cc ---

// False in the program that starts the runs, whose calls go to the real system.
bool Simulating();
Nanos Clock();
// Takes a little time, so that a loop that waits for the clock ends.
Nanos ReadClock();
uint64_t Random();
void Mix(uint64_t value);

// Waits until Wake is called with the same key. False if the deadline came first.
bool Wait(const void* key, Nanos deadline = kForever);
int Wake(const void* key, int threads = std::numeric_limits<int>::max());
// Runs `event` between two threads. It must not wait.
void At(Nanos time, std::function<void()> event);

pthread_t StartThread(Process* process, void* (*body)(void*), void* argument);
void* JoinThread(pthread_t thread);
void DetachThread(pthread_t thread);
// Identifies the calling thread. It is never 0.
int ThreadNumber();
// While it does, the calling thread outlives its process.
void ServeOthers(bool serves);
// Leaves the calling thread, whose process has ended.
[[noreturn]] void AbandonThread();
[[noreturn]] void RunThreads(uint64_t seed, const std::function<void()>& start);

// --- processes.cc ---

// Owns the threads of gRPC, which serve all processes, and is never killed.
Process* SharedProcess();
Process* FindProcess(int id);
Host* FindHost(int number);

// --- time_calls.cc ---

Nanos ToNanos(const timespec& time);
// When the calling process's `clock` will show `time`.
Nanos DeadlineAt(clockid_t clock, const timespec& time);
Nanos ClockValue(clockid_t clock);

// --- network.cc ---

void CloseSocketsOf(const Process* process, bool silently);

// --- disks.cc ---

long WriteToFile(int fd, const void* bytes, size_t size, off_t offset);  // -1: at its position.
long CloseFile(int fd);
void CloseFilesOf(const Process* process);
void LoseUnsyncedWrites(const Host* host);

}  // namespace holdfast::simulation::kernel
