// Closes a client's write sessions when its process ends without closing the client: at exit(), at
// hf_prepare_exit, and after a termination signal that is left to the kernel. Otherwise each short
// job would leave a session in the cluster for an hour. Thread-safe.
#pragma once

#include <atomic>
#include <memory>
#include <optional>

#include "client/process/orderly_exit.h"
#include "client/process/termination.h"

namespace holdfast::internal {

class Dispatcher;
class WriteSessions;

class SessionExit {
 public:
  // Both must outlive this object.
  SessionExit(Dispatcher* dispatcher, WriteSessions* sessions, bool handle_termination);
  // REQUIRES: Suspend was called.
  ~SessionExit();
  SessionExit(const SessionExit&) = delete;
  SessionExit& operator=(const SessionExit&) = delete;

  // With `handle_termination`, the first call installs the signal handlers. Call it on the thread
  // that writes: one of ours could replace a handler that the program is just installing.
  void OnWrite();
  // Tells it that the client has a session. One that only reads thus pays for no thread.
  void OnSessionOpened();
  // Call Suspend before the dispatcher is closed or disconnected, and Resume after it has been
  // connected again.
  void Suspend();
  void Resume();

  // Closes the sessions now, and waits for about WriteSessions::kCloseWait at most.
  void CloseSessions();

 private:
  struct State;
  // The hooks may outlive this object while the process exits, so they share the state.
  static void CloseSessionsOf(State& state);
  void InstallHooks();

  const bool handle_termination_;
  std::atomic<bool> has_written_ = false;
  const std::shared_ptr<State> state_;
  // The state's mutex guards these.
  std::optional<AtOrderlyExit> at_exit_;
  std::unique_ptr<TerminationDelay> termination_delay_;
};

}  // namespace holdfast::internal
