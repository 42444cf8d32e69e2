// The runtime of one client: it owns the dispatcher of its calls, its write sessions (which make a
// retried write take effect only once) and its mirrors (in-memory copies of prefixes). Client wraps
// these in the typed public API, and the agent uses them directly.
#pragma once

#include <memory>
#include <optional>

#include "absl/status/status.h"
#include "client/call/dispatcher.h"
#include "client/call/grpc_use.h"
#include "client/call/session.h"
#include "client/call/session_exit.h"
#include "client/mirror/mirror_set.h"
#include "client/process/scheduler.h"
#include "holdfast/options.h"

namespace holdfast::internal {

// Call OpenMirrors and Close once each, and not on one of the engine's threads. All other methods
// are thread-safe.
class Engine {
 public:
  // REQUIRES: options.Validate() and GrpcUse::Check() are OK.
  explicit Engine(const ClientOptions& options)
      : dispatcher_(options),
        sessions_(&dispatcher_, options.exactly_once, [this] { session_exit_.OnSessionOpened(); }),
        session_exit_(&dispatcher_, &sessions_,
                      options.exactly_once && options.handle_termination) {}

  // Loads and starts the mirrors of `options.prefixes`. Waits and fails as Client::Open does.
  // `hosting` is for a program that serves its mirrors to other programs, such as the agent (the
  // local proxy). It lets that program hook into the mirrors, and start without data
  // (client/mirror/mirror_tap.h).
  absl::Status OpenMirrors(const ClientOptions& options, MirrorHosting hosting = {});
  // Stops everything. It must be called before the destructor.
  void Close();
  // These end and resume all use of gRPC, which does not survive a fork. The mirrors keep their
  // state. REQUIRES: no call is in flight, and none begins in between.
  void Disconnect();
  void Reconnect();

  Dispatcher& dispatcher() { return dispatcher_; }
  WriteSessions& sessions() { return sessions_; }
  SessionExit& session_exit() { return session_exit_; }
  // Returns null before OpenMirrors, or if the client mirrors no prefix. The engine owns the
  // result.
  MirrorSet* mirrors() const { return mirrors_.get(); }

 private:
  std::optional<GrpcUse> grpc_{std::in_place};  // Declared first, so that it is destroyed last.
  Dispatcher dispatcher_;
  WriteSessions sessions_;
  SessionExit session_exit_;
  std::shared_ptr<ThreadScheduler> scheduler_;  // Null without mirrors.
  std::shared_ptr<MirrorSet> mirrors_;
};

}  // namespace holdfast::internal
