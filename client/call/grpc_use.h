// Manages the lifetime of gRPC in this process. gRPC is initialized before the first client creates
// a channel, and is shut down, with all its threads, when the last client is closed.
//
// The shutdown is needed because gRPC does not survive a fork(). Its threads stay in the parent, a
// lock may stay locked, and the child shares the parent's epoll instance. A child that uses it
// hangs or aborts, and can make the parent abort. gRPC's own fork handlers do not help: they
// require that no thread is inside gRPC, and a client's threads always are.
//
// A process that was forked while gRPC was running therefore cannot open a client. One that was
// forked after the last client was closed can. If gRPC is still shutting down at that time, fork()
// waits for it.
//
// Everything here is thread-safe.
#pragma once

#include <memory>

#include <grpcpp/channel.h>
#include <grpcpp/client_context.h>

#include "absl/status/status.h"

namespace holdfast::internal {

// Keeps gRPC running for one client. It must be the client's first member, so that it is destroyed
// last.
class GrpcUse {
 public:
  // Returns FAILED_PRECONDITION, with advice, if this process was forked in a way that left gRPC
  // unusable.
  static absl::Status Check();
  // Makes the next fork wait longer for gRPC's shutdown, if that is still in progress.
  static void AnnounceFork();

  // REQUIRES: Check() is OK.
  GrpcUse();
  ~GrpcUse();
  GrpcUse(const GrpcUse&) = delete;
  GrpcUse& operator=(const GrpcUse&) = delete;
};

// Wraps a channel whose calls complete through callbacks, and keeps gRPC's callback threads alive
// until the last client is closed. Otherwise gRPC 1.51 would stop them with the last channel that
// used them, and join them on the thread that releases that channel. If a callback held the last
// reference, a thread would join itself.
std::shared_ptr<grpc::Channel> WithCallbackThreads(std::shared_ptr<grpc::Channel> channel);

// Registers a call that no caller waits for. When the last client is closed, the call is cancelled
// unless it finishes soon.
void CancelAtShutdown(const std::shared_ptr<grpc::ClientContext>& call);

}  // namespace holdfast::internal
