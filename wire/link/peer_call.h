// One call between two members. It carries messages in both directions, in order and at most once,
// and ends with a status. The caller gets it from Messenger::Call, and the callee in the handler
// that it has passed to Messenger::Serve.
//
// Each end reads in one of two ways. It can register a listener, which is called on the Messenger's
// event loop, or it can block in Read on its own thread.
//
// All methods are thread-safe, but those that block must not be called on the event loop. Only
// Listen may invoke a callback before it returns, so the other methods are safe under a lock.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/ids.h"

namespace holdfast::server {

struct PeerMethod;

class PeerCall {
 public:
  virtual ~PeerCall() = default;

  // Queues a message. It never blocks, so the writer must watch unsent() to bound the queue.
  // Returns false if the call has ended. A message that follows Finish or WriteLast is dropped.
  virtual bool Write(std::string message) = 0;
  // Like Write, but blocks until the message has left the call's queue.
  virtual bool WriteAndWait(std::string message) = 0;
  // Combines Write and Finish(OK) in one packet.
  virtual void WriteLast(std::string message) = 0;
  // Returns the number of bytes in the call's send queue.
  virtual size_t unsent() const = 0;
  // Takes effect after the messages that were written. On the callee, it ends the call with
  // `status`. On the caller, it only signals that no more messages follow.
  virtual void Finish(const absl::Status& status = absl::OkStatus()) = 0;
  // Ends the call with `why`, and drops the queued messages in both directions. The other end sees
  // Cancelled.
  virtual void Cancel(const absl::Status& why) = 0;

  struct Listener {
    // Gets the messages that have arrived since its last call, at least one and in order. If it is
    // null, the messages are left for Read.
    absl::AnyInvocable<void(std::vector<std::string>)> on_messages = nullptr;
    absl::AnyInvocable<void(const absl::Status&)> on_end = nullptr;  // Called once, and last.
  };
  // Registers the listener. Call it at most once. The listener is destroyed when the call ends, so
  // it may own the call. If the Messenger has stopped, the listener is called before Listen
  // returns.
  virtual void Listen(Listener listener) = 0;
  // Blocks until a message arrives. Returns nullopt if no more will come.
  virtual std::optional<std::string> Read() = 0;
  // Blocks until the call has ended, and returns its status. That is Unavailable if the connection
  // failed, DeadlineExceeded on a timeout, and otherwise the status that one of the two ends gave.
  virtual absl::Status Wait() = 0;
  virtual bool ended() const = 0;
  // Returns whether the call may have been sent. If this is false after the call has ended, no part
  // of it has left this process (Peers N5).
  virtual bool sent() const = 0;

  // Declares that the other end is `member`, for as long as this call lasts. Its connection then
  // carries the other calls to that member, and is never evicted.
  virtual void IdentifyMember(NodeId member) = 0;

  // Opens another call on the same connection, without a deadline.
  virtual std::shared_ptr<PeerCall> OpenOnSameConnection(const PeerMethod& method) = 0;
  // Returns the member that a call on this connection has declared with IdentifyMember, or 0.
  virtual NodeId identified_member() const = 0;
  // Returns the shortest round trip of the connection's recent pings. Returns nullopt until the
  // first reply to a ping.
  virtual std::optional<absl::Duration> round_trip() const = 0;

  // Returns the caller's timeout, which only the caller's end enforces.
  virtual absl::Duration timeout() const = 0;
  // Returns the URL that was connected to, or the address that an accepted connection came from.
  virtual const std::string& remote() const = 0;
  // Returns "frames" for Holdfast's own protocol, and "tls" for the same over TLS. Returns an empty
  // string until the connection is established.
  virtual std::string_view protocol() const = 0;
};
using PeerCallRef = std::shared_ptr<PeerCall>;

// Describes one kind of call that members make to each other.
struct PeerMethod {
  std::string_view path;  // The method's gRPC path. It must point to a string constant.
  // The largest message that this end accepts. A larger one ends the call.
  size_t message_bytes_max;
};

}  // namespace holdfast::server
