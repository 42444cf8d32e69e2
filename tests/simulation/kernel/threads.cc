// The scheduler. All simulated threads run on one real thread, which switches between their stacks.
//
// Each simulated thread also has a real thread that sleeps from start to end. That thread exists so
// that the C library sets up and destroys thread-local storage, which the scheduler switches along
// with the stack.
#include <asm/hwcap2.h>
#include <asm/prctl.h>
#include <cpuid.h>
#include <execinfo.h>
#include <linux/futex.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <bit>
#include <deque>
#include <memory>
#include <queue>
#include <utility>
#include <vector>

#include "base/check.h"
#include "tests/simulation/kernel/internal.h"

// Saves the callee-saved registers and the stack pointer in `from`, and resumes `to`.
extern "C" void holdfast_switch_stack(void** from, void* to);
asm(R"(
  .pushsection .text
holdfast_switch_stack:
  push %rbp; push %rbx; push %r12; push %r13; push %r14; push %r15
  mov %rsp, (%rdi)
  mov %rsi, %rsp
  pop %r15; pop %r14; pop %r13; pop %r12; pop %rbx; pop %rbp
  ret
  .popsection
)");

namespace holdfast::simulation {
namespace kernel {
namespace {

constexpr size_t kSavedRegisters = 6;
// A slot holds a guard page, the simulated thread's stack, and the stack of its real thread.
constexpr uintptr_t kSlotsBegin = uintptr_t{0x3000} << 32;
constexpr size_t kSlotBytes = size_t{1} << 20;
constexpr size_t kGuardBytes = 4096;
constexpr size_t kRealStackBytes = size_t{128} << 10;
// The threads of killed processes keep their slots.
constexpr size_t kSlotsMax = 16384;
constexpr size_t kWaitLists = 4093;
constexpr Nanos kSwitchTime = 2'000;
constexpr Nanos kClockReadTime = 50;
constexpr uint64_t kDelayOneIn = 16;
constexpr uint64_t kPreemptOneIn = 16;
constexpr uint64_t kPreemptNanosMax = 100'000;

enum Stage : int { kCreated, kAsleep, kEnding };

struct SimulatedThread {
  size_t slot = 0;
  Process* process = nullptr;
  void* (*body)(void*) = nullptr;
  void* argument = nullptr;
  void* result = nullptr;
  void* stack_pointer = nullptr;
  pthread_t real = 0;  // Also the address of the thread-local storage.
  std::atomic<int> stage = kCreated;
  const void* key = nullptr;  // The key that it waits for.
  SimulatedThread* next_waiting = nullptr;
  uint64_t timer = 0;  // The number of the only timer that may wake it.
  bool timed_out = false;
  bool serves_others = false;
  bool prints_stack = false;
  bool ended = false;
  bool detached = false;

  bool alive() const { return serves_others || process->alive(); }
};

struct PendingTimer {
  Nanos at;
  uint64_t number;
  SimulatedThread* thread;
  std::function<void()>* event;  // Owned. Set only if `thread` is null.

  bool operator<(const PendingTimer& other) const {
    return std::pair(at, number) > std::pair(other.at, other.number);
  }
};

// Returns whether the wrfsbase instruction is available. Under valgrind, the kernel allows it but
// the emulated CPU lacks it.
bool MayWriteFs() {
  unsigned features = 0;
  unsigned unused = 0;
  __get_cpuid_count(7, 0, &unused, &features, &unused, &unused);
  return (getauxval(AT_HWCAP2) & HWCAP2_FSGSBASE) != 0 && (features & bit_FSGSBASE) != 0;
}

struct Scheduler {
  uint64_t random = 0;
  uint64_t digest = 0;
  Nanos now = 0;
  char* slots = nullptr;
  std::deque<SimulatedThread> threads;
  std::vector<size_t> free_slots;
  SimulatedThread* running = nullptr;
  std::vector<SimulatedThread*> ready;
  std::vector<SimulatedThread*> paused;
  // The waiting threads, by the hash of their key. Linked lists allocate nothing, which matters
  // because the address of a key in a library differs between runs.
  std::array<SimulatedThread*, kWaitLists> waiting = {};
  std::priority_queue<PendingTimer> timers;
  uint64_t timers_set = 0;
  const pthread_t carrier = pthread_self();
  const bool may_write_fs = MayWriteFs();
  void (*observe)(const Process*) = nullptr;
};
constinit Scheduler* scheduler = nullptr;

void UseStorageOf(pthread_t thread) {
  if (scheduler->may_write_fs) {
    asm volatile("wrfsbase %0" : : "r"(thread) : "memory");
  } else {
    Real(SYS_arch_prctl, ARCH_SET_FS, thread);
  }
}

SimulatedThread** WaitListOf(const void* key) {
  return &scheduler->waiting[reinterpret_cast<uintptr_t>(key) % kWaitLists];
}

// Returns the link that points to `thread` in the wait list of `key`. If `thread` is null, that is
// the end of the list.
SimulatedThread** LinkTo(const SimulatedThread* thread, const void* key) {
  SimulatedThread** link = WaitListOf(key);
  while (*link != thread) link = &(*link)->next_waiting;
  return link;
}

void SetTimer(SimulatedThread* thread, Nanos at) {
  thread->timer = ++scheduler->timers_set;
  scheduler->timers.push({at, thread->timer, thread, nullptr});
}

void MakeReady(SimulatedThread* thread) {
  thread->key = nullptr;
  thread->timer = 0;
  const absl::Duration delay = thread->process->host->thread_delay;
  if (delay > absl::ZeroDuration() && Random() % kDelayOneIn == 0) {
    const auto limit = static_cast<uint64_t>(absl::ToInt64Nanoseconds(delay));
    return SetTimer(thread, scheduler->now + static_cast<Nanos>(Random() % limit));
  }
  scheduler->ready.push_back(thread);
}

void FireTimer() {
  const PendingTimer timer = scheduler->timers.top();
  scheduler->timers.pop();
  if (timer.thread == nullptr) return (*std::unique_ptr<std::function<void()>>(timer.event))();
  SimulatedThread* const thread = timer.thread;
  if (thread->timer != timer.number) return;
  if (thread->key != nullptr) {
    *LinkTo(thread, thread->key) = thread->next_waiting;
    thread->timed_out = true;
  }
  MakeReady(thread);
}

SimulatedThread* PickThread() {
  Scheduler& s = *scheduler;
  while (true) {
    while (!s.timers.empty() && s.timers.top().at <= s.now) FireTimer();
    if (s.ready.empty()) {
      const bool is_deadlock = s.timers.empty();
      CHECK(!is_deadlock);
      s.now = s.timers.top().at;
      continue;
    }
    std::swap(s.ready[Random() % s.ready.size()], s.ready.back());
    SimulatedThread* const thread = s.ready.back();
    s.ready.pop_back();
    if (!thread->alive()) continue;
    if (!thread->process->paused || thread->serves_others) return thread;
    s.paused.push_back(thread);
  }
}

void SwitchFrom(void** stack_pointer) {
  SimulatedThread* const next = PickThread();
  scheduler->now += kSwitchTime;
  MixIntoDigest(next->slot ^ static_cast<uint64_t>(scheduler->now) << 16);
  scheduler->running = next;
  if (scheduler->observe != nullptr) scheduler->observe(next->process);
  if (stack_pointer == &next->stack_pointer) return;
  UseStorageOf(next->real);
  holdfast_switch_stack(stack_pointer, next->stack_pointer);
}

void SetStage(SimulatedThread* thread, Stage stage) {
  thread->stage = stage;
  Real(SYS_futex, &thread->stage, FUTEX_WAKE_PRIVATE, 1);
}

void AwaitStageAfter(SimulatedThread* thread, Stage stage) {
  const int saved = errno;
  while (thread->stage == stage) Real(SYS_futex, &thread->stage, FUTEX_WAIT_PRIVATE, stage, 0);
  errno = saved;
}

void* RunRealThread(void* argument) {
  auto* const thread = static_cast<SimulatedThread*>(argument);
  SetStage(thread, kAsleep);
  // This must not touch errno, which belongs to the simulated thread by now.
  while (thread->stage == kAsleep) {
    long call = SYS_futex;
    asm volatile("xor %%r10, %%r10; syscall"
                 : "+a"(call)
                 : "D"(&thread->stage), "S"(FUTEX_WAIT_PRIVATE), "d"(kAsleep)
                 : "rcx", "r10", "r11", "memory");
  }
  return nullptr;
}

void FreeIfUnused(const SimulatedThread* thread) {
  if (thread->ended && thread->detached) scheduler->free_slots.push_back(thread->slot);
}

void RunSimulatedThread() {
  static auto* const join = Original<int(pthread_t, void**)>("pthread_join");
  SimulatedThread* const self = scheduler->running;
  self->result = self->body(self->argument);
  UseStorageOf(scheduler->carrier);
  SetStage(self, kEnding);
  CHECK(join(self->real, nullptr) == 0);
  self->ended = true;
  Wake(self);
  FreeIfUnused(self);
  AbandonThread();
}

SimulatedThread* ThreadOf(pthread_t real) {
  return &scheduler->threads[(real - std::bit_cast<uintptr_t>(scheduler->slots)) / kSlotBytes];
}

SimulatedThread* TakeSlot() {
  Scheduler& s = *scheduler;
  if (s.free_slots.empty()) {
    CHECK(s.threads.size() < kSlotsMax);
    CHECK(mprotect(s.slots + s.threads.size() * kSlotBytes + kGuardBytes, kSlotBytes - kGuardBytes,
                   PROT_READ | PROT_WRITE) == 0);
    s.free_slots.push_back(s.threads.size());
    s.threads.emplace_back();
  }
  SimulatedThread* const thread = std::construct_at(&s.threads[s.free_slots.back()]);
  thread->slot = s.free_slots.back();
  s.free_slots.pop_back();
  return thread;
}

}  // namespace

bool Simulating() { return scheduler != nullptr; }
Nanos Clock() { return scheduler->now; }
Nanos ReadClock() { return scheduler->now += kClockReadTime; }

// SplitMix64.
uint64_t Random() {
  uint64_t z = scheduler->random += 0x9e3779b97f4a7c15;
  z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9;
  z = (z ^ z >> 27) * 0x94d049bb133111eb;
  return z ^ z >> 31;
}

void MixIntoDigest(uint64_t value) {
  scheduler->digest = std::rotl(scheduler->digest ^ value, 23) * 0x9e3779b97f4a7c15;
}

bool Wait(const void* key, Nanos deadline) {
  SimulatedThread* const self = scheduler->running;
  // A destructor of thread-local storage runs on the real thread, and must not wait.
  CHECK(self->stage == kAsleep);
  const int saved = errno;
  self->key = key;
  self->timed_out = false;
  self->next_waiting = nullptr;
  *LinkTo(nullptr, key) = self;
  if (deadline != kForever) SetTimer(self, deadline);
  SwitchFrom(&self->stack_pointer);
  if (self->prints_stack) {
    PrintStack();
    AbandonThread();
  }
  errno = saved;
  return !self->timed_out;
}

int Wake(const void* key, int threads) {
  if (!Simulating()) return 0;
  int woken = 0;
  for (SimulatedThread** link = WaitListOf(key); *link != nullptr && woken < threads;) {
    SimulatedThread* const thread = *link;
    if (thread->key != key) {
      link = &thread->next_waiting;
      continue;
    }
    *link = thread->next_waiting;
    woken += thread->alive() ? 1 : 0;
    MakeReady(thread);
  }
  return woken;
}

void MaybePreempt() {
  const SimulatedThread* const self = scheduler->running;
  if (self->stage == kAsleep && self->process->host->runs_member && Random() % kPreemptOneIn == 0)
    Wait(&self->timer, Clock() + static_cast<Nanos>(Random() % kPreemptNanosMax));
}

void ScheduleEvent(Nanos time, std::function<void()> event) {
  scheduler->timers.push(
      {time, ++scheduler->timers_set, nullptr, new std::function<void()>(std::move(event))});
}

pthread_t StartThread(Process* process, void* (*body)(void*), void* argument) {
  static auto* const create =
      Original<int(pthread_t*, const pthread_attr_t*, void* (*)(void*), void*)>("pthread_create");
  SimulatedThread* const thread = TakeSlot();
  thread->process = process;
  thread->body = body;
  thread->argument = argument;
  char* const real_stack = scheduler->slots + (thread->slot + 1) * kSlotBytes - kRealStackBytes;
  pthread_attr_t attributes;
  pthread_attr_init(&attributes);
  CHECK(pthread_attr_setstack(&attributes, real_stack, kRealStackBytes) == 0);
  const bool system_has_threads = create(&thread->real, &attributes, RunRealThread, thread) == 0;
  CHECK(system_has_threads);
  pthread_attr_destroy(&attributes);
  AwaitStageAfter(thread, kCreated);
  // Sets up the frame that holdfast_switch_stack pops, and a null return address that ends a
  // backtrace.
  void** const frame = reinterpret_cast<void**>(real_stack) - kSavedRegisters - 2;
  std::fill_n(frame, kSavedRegisters + 2, nullptr);
  frame[kSavedRegisters] = reinterpret_cast<void*>(RunSimulatedThread);
  thread->stack_pointer = frame;
  MakeReady(thread);
  return thread->real;
}

void* JoinThread(pthread_t thread) {
  while (!ThreadOf(thread)->ended) Wait(ThreadOf(thread));
  DetachThread(thread);
  return ThreadOf(thread)->result;
}

void DetachThread(pthread_t thread) {
  ThreadOf(thread)->detached = true;
  FreeIfUnused(ThreadOf(thread));
}

int ThreadNumber() {
  return Simulating() && scheduler->running != nullptr
             ? static_cast<int>(scheduler->running->slot) + 2
             : 1;
}

void SetServesOthers(bool serves) {
  scheduler->running->serves_others = serves;
  if (!scheduler->running->alive()) AbandonThread();
  if (!serves && scheduler->running->process->paused) Wait(&serves, Clock());
}

void AbandonThread() {
  void* never_resumed = nullptr;
  SwitchFrom(&never_resumed);
  __builtin_unreachable();
}

void RunThreads(uint64_t seed, const std::function<void()>& start) {
  scheduler = new Scheduler;
  scheduler->random = seed;
  const long slots = Real(SYS_mmap, kSlotsBegin, kSlotsMax * kSlotBytes, PROT_NONE,
                          MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_FIXED_NOREPLACE, -1, 0);
  CHECK(slots != -1);
  scheduler->slots = std::bit_cast<char*>(slots);
  start();
  AbandonThread();
}

}  // namespace kernel

Process* ThisProcess() {
  const kernel::SimulatedThread* const running = kernel::scheduler->running;
  return running != nullptr ? running->process : kernel::SharedProcess();
}

void ObserveSwitches(void (*observe)(const Process*)) { kernel::scheduler->observe = observe; }

void SkipTime(absl::Duration duration) {
  kernel::scheduler->now += absl::ToInt64Nanoseconds(duration);
}

void Pause(Process* process) { process->paused = true; }

void Resume(Process* process) {
  process->paused = false;
  std::erase_if(kernel::scheduler->paused, [process](kernel::SimulatedThread* thread) {
    if (thread->process == process) kernel::MakeReady(thread);
    return thread->process == process;
  });
}

void PrintStack() {
  std::array<void*, 40> frames = {};
  backtrace_symbols_fd(frames.data(), backtrace(frames.data(), frames.size()), STDERR_FILENO);
}

void PrintStacksAndStop(const Process* process) {
  for (kernel::SimulatedThread& thread : kernel::scheduler->threads) {
    if (thread.process != process || thread.key == nullptr) continue;
    thread.prints_stack = true;
    kernel::Wake(thread.key);
  }
  Sleep(absl::Seconds(1));
}

uint64_t TraceDigest() { return kernel::scheduler->digest; }

void AddToTrace(std::string_view text) {
  kernel::MixIntoDigest(std::hash<std::string_view>()(text));
}

}  // namespace holdfast::simulation
