#include "client/call/session_exit.h"

#include <future>
#include <mutex>
#include <utility>

#include "absl/time/time.h"
#include "client/call/dispatcher.h"
#include "client/call/session.h"
#include "client/process/threads.h"

namespace holdfast::internal {

struct SessionExit::State {
  Dispatcher* dispatcher = nullptr;
  WriteSessions* sessions = nullptr;
  std::mutex mutex;
  bool is_suspended = false;
};

SessionExit::SessionExit(Dispatcher* dispatcher, WriteSessions* sessions, bool handle_termination)
    : handle_termination_(handle_termination), state_(std::make_shared<State>()) {
  state_->dispatcher = dispatcher;
  state_->sessions = sessions;
}

SessionExit::~SessionExit() = default;

void SessionExit::OnWrite() {
  if (!handle_termination_ || has_written_.load(std::memory_order_relaxed)) return;
  has_written_ = true;
  HandleTermination();
}

void SessionExit::OnSessionOpened() {
  const std::lock_guard lock(state_->mutex);
  InstallHooks();
}

void SessionExit::InstallHooks() {
  const auto close = [state = state_] { CloseSessionsOf(*state); };
  // An exit action runs only once, and the program may write again after hf_prepare_exit.
  at_exit_.emplace([close](bool /*is_orderly*/) { close(); });
  // The first process of a container survives the signal, and must keep its later sessions.
  if (!handle_termination_ || state_->is_suspended || termination_delay_ != nullptr ||
      TerminationDelay::IsWaiting()) {
    return;
  }
  termination_delay_ =
      std::make_unique<TerminationDelay>(close, TerminationDelay::Until::kCallbackReturns);
}

void SessionExit::Suspend() {
  std::unique_ptr<TerminationDelay> delay;  // Its thread is joined without the lock.
  const std::lock_guard lock(state_->mutex);
  state_->is_suspended = true;
  delay = std::move(termination_delay_);
}

void SessionExit::Resume() {
  const std::lock_guard lock(state_->mutex);
  state_->is_suspended = false;
  if (at_exit_.has_value()) InstallHooks();
}

void SessionExit::CloseSessions() {
  if (state_->dispatcher->InOwnProcess()) CloseSessionsOf(*state_);
}

// A signal handler may have called exit() while its thread held any lock. So this thread waits for
// no lock, and leaves the work to the client's own thread.
void SessionExit::CloseSessionsOf(State& state) {
  const auto closed = std::make_shared<std::promise<void>>();
  const std::future<void> all_closed = closed->get_future();
  {
    const SignalsBlocked blocked;
    const std::unique_lock lock(state.mutex, std::try_to_lock);
    if (!lock.owns_lock() || state.is_suspended) return;
    const auto close = [sessions = state.sessions, closed] {
      sessions->CloseAll([closed] { closed->set_value(); });
    };
    EventLoop& loop = state.dispatcher->loop();
    if (loop.OnLoopThread()) {
      close();
    } else {
      loop.After(absl::ZeroDuration(), close);
    }
  }
  all_closed.wait_for(absl::ToChronoMilliseconds(WriteSessions::kCloseWait));
}

}  // namespace holdfast::internal
