// gRPC in this process, for as long as a client needs it: from before a client's first channel
// until the last client's end, which takes all of gRPC's threads with it.
//
// Why it has an end: gRPC does not survive a fork(). Its threads stay in the parent, a lock may
// stay locked, and the child's epoll instance is the parent's own: a child that uses it hangs or
// aborts, and can make the parent abort. (gRPC's fork handlers ask that no thread be inside gRPC,
// which those of a client always are.) So a process forked while gRPC was alive never gets a
// client; one forked after the last client was closed does. If gRPC is still ending at that time,
// the fork waits for it.
//
// Threads: all of it from any thread.
#pragma once

#include <memory>

#include <grpcpp/channel.h>
#include <grpcpp/client_context.h>

#include "absl/status/status.h"

namespace holdfast::internal {

// A client's share; its first member, so that it goes last.
class GrpcUse {
 public:
  // FAILED_PRECONDITION, and what to do: this process came of a fork() that gRPC did not survive.
  static absl::Status Check();

  // REQUIRES: Check() is OK.
  GrpcUse();
  ~GrpcUse();
  GrpcUse(const GrpcUse&) = delete;
  GrpcUse& operator=(const GrpcUse&) = delete;
};

// For a channel whose calls end in callbacks. gRPC 1.51 ends its callback threads with the
// last channel that used them, and joins them on the thread that drops it: on one of themselves, if
// a callback held the last reference. Here they live on until the last client has gone.
std::shared_ptr<grpc::Channel> WithCallbackThreads(std::shared_ptr<grpc::Channel> channel);

// A call that nobody waits for: at the last client's end it is cancelled if it does not end soon.
void CancelAtEnd(const std::shared_ptr<grpc::ClientContext>& call);

}  // namespace holdfast::internal
