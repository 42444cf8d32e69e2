// All that runs for one client: its calls, its sessions and its mirrors. Client gives them a typed
// face; the agent uses them as they are.
#pragma once

#include <memory>

#include "absl/status/status.h"
#include "client/call/dispatcher.h"
#include "client/call/grpc_use.h"
#include "client/call/session.h"
#include "client/disk/scheduler.h"
#include "client/mirror/mirror_set.h"
#include "holdfast/options.h"

namespace holdfast::internal {

// Threads: OpenMirrors and Close once each, on no thread of its own; the rest from any thread.
class Engine {
 public:
  // REQUIRES: options.Validate() and GrpcUse::Check() are OK.
  explicit Engine(const ClientOptions& options)
      : dispatcher_(options), sessions_(&dispatcher_, options.exactly_once) {}

  // As Client::Open says.
  absl::Status OpenMirrors(const ClientOptions& options, MirrorHosting hosting = {});
  // Before the destructor.
  void Close();

  Dispatcher& dispatcher() { return dispatcher_; }
  WriteSessions& sessions() { return sessions_; }
  // Null without prefixes.
  MirrorSet* mirrors() const { return mirrors_.get(); }

 private:
  const GrpcUse grpc_;  // first: it goes last
  Dispatcher dispatcher_;
  WriteSessions sessions_;
  std::shared_ptr<ThreadScheduler> scheduler_;  // null without mirrors
  std::shared_ptr<MirrorSet> mirrors_;
};

}  // namespace holdfast::internal
