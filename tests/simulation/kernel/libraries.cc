// Replaces those functions of Debian 12's libraries that get time or randomness without the C
// library, or that would share threads between simulated processes. The code refers to them by
// their symbol names, because most are private.
#include <sys/random.h>
#include <unistd.h>

#include <grpc/grpc.h>
#include <rocksdb/status.h>

#include <cstdio>
#include <cstdlib>
#include <map>

#include "absl/time/time.h"
#include "base/runtime.h"
#include "tests/simulation/kernel/internal.h"

namespace holdfast::simulation::kernel {

// Abseil seeds its hashes with the address of this variable, which the loader picks at random.
extern const uintptr_t kAbseilHashSeed asm(
    "_ZN4absl7debian313hash_internal15MixingHashState5kSeedE");
const uintptr_t kAbseilHashSeed = 0x5eed'0000'1000;

// Abseil's versions of these functions read the CPU's cycle counter.
absl::Time AbseilNow() asm("_ZN4absl7debian33NowEv");
int64_t AbseilNanos() asm("_ZN4absl7debian319GetCurrentTimeNanosEv");
double AbseilCpuFrequency() asm("_ZN4absl7debian313base_internal19NominalCPUFrequencyEv");

absl::Time AbseilNow() { return absl::FromUnixNanos(AbseilNanos()); }
double AbseilCpuFrequency() { return 1e9; }
int64_t AbseilNanos() {
  timespec now = {};
  clock_gettime(CLOCK_REALTIME, &now);
  return ToNanos(now);
}

// The original versions of these functions use the CPU's random number generator.
unsigned RandomDeviceValue(void*) asm("_ZNSt13random_device9_M_getvalEv");
int OpenSslRandom(unsigned char* bytes, int size) asm("RAND_bytes");
int OpenSslPrivateRandom(unsigned char* bytes, int size) asm("RAND_priv_bytes");

unsigned RandomDeviceValue(void*) {
  unsigned value = 0;
  getentropy(&value, sizeof(value));
  return value;
}
int OpenSslRandom(unsigned char* bytes, int size) { return getentropy(bytes, size) == 0 ? 1 : 0; }
int OpenSslPrivateRandom(unsigned char* bytes, int size) { return OpenSslRandom(bytes, size); }

// RocksDB's file ids decide where blocks go in its cache, and the original hashes addresses into
// them.
void RocksUniqueId(uint64_t* high, uint64_t* low,
                   bool) asm("_ZN7rocksdb19GenerateRawUniqueIdEPmS0_b");

void RocksUniqueId(uint64_t* high, uint64_t* low, bool) {
  *high = Random();
  *low = Random();
}

// Any thread that waits for a completion queue may be the one that polls the sockets of all
// clients. So if its process is killed, the thread stops only once it has left gRPC.
extern "C" grpc_event grpc_completion_queue_next(grpc_completion_queue* queue,
                                                 gpr_timespec deadline, void* reserved) {
  static auto* const original =
      Original<decltype(grpc_completion_queue_next)>("grpc_completion_queue_next");
  SetServesOthers(true);
  const grpc_event event = original(queue, deadline, reserved);
  SetServesOthers(false);
  return event;
}

extern "C" grpc_event grpc_completion_queue_pluck(grpc_completion_queue* queue, void* tag,
                                                  gpr_timespec deadline, void* reserved) {
  static auto* const original =
      Original<decltype(grpc_completion_queue_pluck)>("grpc_completion_queue_pluck");
  SetServesOthers(true);
  const grpc_event event = original(queue, tag, deadline, reserved);
  SetServesOthers(false);
  return event;
}

// Each process has its own runtime, because the workers of a shared one would end with whichever
// process had started them. The linker's --wrap option redirects the calls here.
base::Runtime* RuntimeOfThisProcess() asm("__wrap__ZN8holdfast4base7Runtime6SystemEv");

base::Runtime* RuntimeOfThisProcess() {
  static auto* const runtimes = new std::map<int, base::SystemRuntime>;
  return &(*runtimes)[ThisProcess()->id];
}

// RocksDB's thread pools serve all databases of a process. Here each flush and compaction gets a
// thread of its member, so that it stops when the member is paused or killed.
void RocksSchedule(
    void* pool, void (*job)(void*), void* argument, void* tag,
    void (*cancel)(void*)) asm("_ZN7rocksdb14ThreadPoolImpl8ScheduleEPFvPvES1_S1_S3_");
void RocksSetThreads(void*, int) asm("_ZN7rocksdb14ThreadPoolImpl20SetBackgroundThreadsEi");
void RocksAddThreads(void*, int) asm("_ZN7rocksdb14ThreadPoolImpl28IncBackgroundThreadsIfNeededEi");

void RocksSchedule(void*, void (*job)(void*), void* argument, void*, void (*)(void*)) {
  Spawn([job, argument] { job(argument); });
}
void RocksSetThreads(void*, int) {}
void RocksAddThreads(void*, int) {}

// Debian's RocksDB has assertions, and one fails if a full disk stops a compaction at its first
// write. The member is about to exit then anyway (docs/internals/decisions/019-rocksdb-bugs.md).
[[noreturn]] void FailAssertion(const char* text, const char* file, unsigned line,
                                const char* function) asm("__assert_fail");

void FailAssertion(const char* text, const char* file, unsigned line, const char* function) {
  constexpr int kAborted = 134;
  if (Simulating() && ThisProcess()->host->free_bytes == 0 &&
      std::string_view(file).ends_with("dbformat.h"))
    _exit(kAborted);
  dprintf(STDERR_FILENO, "%s:%u: %s: the assertion %s has failed\n", file, line, function, text);
  abort();
}

// These disable RocksDB's periodic tasks. Their single shared timer thread would only flush the
// info log.
rocksdb::Status RocksAddTask() asm(
    "_ZN7rocksdb21PeriodicTaskScheduler8RegisterENS_16PeriodicTaskTypeERKSt8functionIFvvEE");
rocksdb::Status RocksRemoveTask() asm(
    "_ZN7rocksdb21PeriodicTaskScheduler10UnregisterENS_16PeriodicTaskTypeE");

rocksdb::Status RocksAddTask() { return rocksdb::Status::OK(); }
rocksdb::Status RocksRemoveTask() { return rocksdb::Status::OK(); }

}  // namespace holdfast::simulation::kernel
