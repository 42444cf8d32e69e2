#include "client/process/threads.h"

#include <pthread.h>
#include <sys/prctl.h>

#include <utility>

namespace holdfast::internal {
namespace {

thread_local bool blocks_signals = false;
thread_local bool is_library_thread = false;

// A callback that forks must not start a program that is deaf to signals.
void UnblockSignalsInChild() {
  if (!std::exchange(blocks_signals, false)) return;
  sigset_t none;
  sigemptyset(&none);
  pthread_sigmask(SIG_SETMASK, &none, nullptr);
}

[[maybe_unused]] const int unblocks_signals_in_child =
    pthread_atfork(nullptr, nullptr, UnblockSignalsInChild);

}  // namespace

SignalsBlocked::SignalsBlocked() : is_outermost_(!std::exchange(blocks_signals, true)) {
  if (!is_outermost_) return;
  sigset_t signals;
  sigfillset(&signals);
  // If these were blocked, a crash would bypass the service's handler for them.
  for (const int fault : {SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP})
    sigdelset(&signals, fault);
  pthread_sigmask(SIG_BLOCK, &signals, &before_);
}

SignalsBlocked::~SignalsBlocked() {
  if (!is_outermost_) return;
  blocks_signals = false;
  pthread_sigmask(SIG_SETMASK, &before_, nullptr);
}

std::thread StartThread(const char* name, std::function<void()> body) {
  const SignalsBlocked blocked;
  return std::thread([name, body = std::move(body)] {
    blocks_signals = is_library_thread = true;
    prctl(PR_SET_NAME, name);
    body();
  });
}

bool IsLibraryThread() { return is_library_thread; }

}  // namespace holdfast::internal
