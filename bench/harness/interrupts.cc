#include "bench/harness/interrupts.h"

#include <signal.h>
#include <unistd.h>

namespace holdfast::bench {
namespace {

std::atomic<bool> was_interrupted{false};
static_assert(std::atomic<bool>::is_always_lock_free);

void OnInterrupt(int /*signal*/) {
  if (was_interrupted.exchange(true)) _exit(kInterruptedExitCode);
}

}  // namespace

const std::atomic<bool>& CatchInterrupts() {
  struct sigaction action = {};
  action.sa_handler = OnInterrupt;
  sigemptyset(&action.sa_mask);
  sigaction(SIGINT, &action, nullptr);
  sigaction(SIGTERM, &action, nullptr);
  return was_interrupted;
}

}  // namespace holdfast::bench
