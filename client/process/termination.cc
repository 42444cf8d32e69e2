#include "client/process/termination.h"
#include "base/futex.h"

#include <poll.h>
#include <signal.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstring>
#include <system_error>

#include "client/process/threads.h"

namespace holdfast::internal {
namespace {

struct Slot {
  std::atomic<pid_t> owner{0};  // 0: free, or not filled yet
  std::atomic<bool> taken{false};
  char path[RemovedAtTermination::kPathMax];
};
static_assert(std::atomic<pid_t>::is_always_lock_free);

// Never destroyed: a signal may come while static objects go.
Slot* Slots() {
  static Slot slots[RemovedAtTermination::kSlots];
  return slots;
}

struct TerminationDelays {
  std::atomic<pid_t> owner{0};  // A forked child does not wait.
  std::atomic<int> count{0};
  std::atomic<bool> waiting{false};
  std::atomic<int32_t> changes{0};

  // A signal handler may use a futex, but no condition variable.
  void WakeThreads() {
    ++changes;
    base::FutexWake(&changes, INT32_MAX);
  }
};
constinit TerminationDelays termination_delays;

void AwaitTerminationDelays(pid_t self) {
  constexpr int kLookEveryMs = 10;
  if (termination_delays.owner != self) return;
  termination_delays.waiting = true;
  termination_delays.WakeThreads();
  for (int ms = 0; ms < TerminationDelay::kWaitMs && termination_delays.count > 0;
       ms += kLookEveryMs) {
    poll(nullptr, 0, kLookEveryMs);
  }
}

// Only what is safe in a signal handler: atomics, futex, getpid, poll, unlink, sigaction, raise
// and _exit.
void OnTermination(int signal) {
  // A handler of the service has replaced this one, and calls it as its predecessor.
  struct sigaction installed = {};
  if (sigaction(signal, nullptr, &installed) != 0 || installed.sa_handler != OnTermination) return;
  const int saved = errno;
  AwaitTerminationDelays(getpid());
  RemovedAtTermination::RemoveAll();
  // The kernel would drop the raised signal in a container's first process, which would then go on
  // with clients that have signed off. It gets the code that a shell reports for the signal.
  constexpr int kSignalExitBase = 128;
  if (getpid() == 1) _exit(kSignalExitBase + signal);
  struct sigaction action = {};
  action.sa_handler = SIG_DFL;
  sigaction(signal, &action, nullptr);
  errno = saved;
  // Blocked while this handler runs: it takes effect when it returns.
  raise(signal);
}

}  // namespace

RemovedAtTermination::RemovedAtTermination(const std::string& path) {
  if (path.size() >= kPathMax) return;
  Slot* const slots = Slots();
  for (int i = 0; i < kSlots; ++i) {
    if (slots[i].taken.exchange(true)) continue;
    std::memcpy(slots[i].path, path.c_str(), path.size() + 1);
    slots[i].owner.store(getpid(), std::memory_order_release);
    slot_ = i;
    return;
  }
}

RemovedAtTermination::~RemovedAtTermination() {
  if (slot_ < 0) return;
  Slots()[slot_].owner.store(0, std::memory_order_release);
  Slots()[slot_].taken.store(false);
}

void RemovedAtTermination::RemoveAll() {
  const pid_t self = getpid();
  Slot* const slots = Slots();
  for (int i = 0; i < kSlots; ++i) {
    if (slots[i].owner.load(std::memory_order_acquire) == self) unlink(slots[i].path);
  }
}

TerminationDelay::TerminationDelay(std::function<void()> on_signal, Until until) {
  const pid_t earlier = termination_delays.owner.exchange(getpid());
  if (earlier != 0 && earlier != getpid())
    termination_delays.count = 0;  // Those were the parent's.
  ++termination_delays.count;
  try {
    thread_ = StartThread("hf-termination", [this, until, on_signal = std::move(on_signal)] {
      std::atomic<int32_t>& changes = termination_delays.changes;
      for (int32_t seen = changes; !is_ending_; seen = changes) {
        if (IsWaiting()) {
          on_signal();
          if (until == Until::kCallbackReturns) Release();
          return;
        }
        base::FutexWait(&changes, seen, absl::InfiniteDuration());
      }
    });
  } catch (const std::system_error&) {
    // The process may have no more threads. Mirrors also check IsWaiting at each tick.
    if (until == Until::kCallbackReturns) Release();
  }
}

void TerminationDelay::Release() {
  if (!is_ending_.exchange(true)) --termination_delays.count;
}

TerminationDelay::~TerminationDelay() {
  Release();
  termination_delays.WakeThreads();
  if (thread_.joinable()) thread_.join();
}

bool TerminationDelay::IsWaiting() { return termination_delays.waiting; }

void HandleTermination() {
  Slots();  // made here, and not in the handler
  for (const int signal : {SIGTERM, SIGINT, SIGHUP}) {
    struct sigaction present = {};
    if (sigaction(signal, nullptr, &present) != 0) continue;
    if ((present.sa_flags & SA_SIGINFO) != 0 || present.sa_handler != SIG_DFL) continue;
    struct sigaction action = {};
    action.sa_handler = OnTermination;
    sigemptyset(&action.sa_mask);
    sigaction(signal, &action, nullptr);
  }
}

}  // namespace holdfast::internal
