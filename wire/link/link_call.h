// One call between two members: messages both ways, in order and at most once, then a status.
//
// Either end reads in one of two ways: it listens, and is told on the messenger's loop; or it has a
// thread, and blocks in Read. Threads: all, but what blocks never on the loop. Only Listen ever
// calls back from within, so the rest is safe under a lock.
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

struct LinkMethod;

class LinkCall {
 public:
  virtual ~LinkCall() = default;

  // Never blocks, so the writer minds unsent(). False: the call is over.
  virtual bool Write(std::string message) = 0;
  // Blocks until the message has left the call's queue.
  virtual bool WriteAndWait(std::string message) = 0;
  // Write and Finish, in one packet.
  virtual void WriteLast(std::string message) = 0;
  virtual size_t unsent() const = 0;
  // Follows what was written. The callee ends the call with `status`; the caller only says that it
  // writes no more.
  virtual void Finish(const absl::Status& status = absl::OkStatus()) = 0;
  // Ends the call with `why`, and drops what waits either way. The other end sees Cancelled.
  virtual void Cancel(const absl::Status& why) = 0;

  struct Listener {
    absl::AnyInvocable<void(std::vector<std::string>)> on_messages =
        nullptr;                                                     // null: Read has them
    absl::AnyInvocable<void(const absl::Status&)> on_end = nullptr;  // once, and last
  };
  // Once. The listener is destroyed at the end, and so may own the call. On a messenger that has
  // stopped it is told from within.
  virtual void Listen(Listener listener) = 0;
  // Blocks. nullopt: no more will come.
  virtual std::optional<std::string> Read() = 0;
  // Blocks until the call is over. Unavailable: the link failed. DeadlineExceeded. Else what one of
  // the ends said.
  virtual absl::Status Wait() = 0;
  virtual bool over() const = 0;
  // False, once it is over: nothing of it has left this process (Peers N5).
  virtual bool sent() const = 0;

  // Says that the other end is `member`, for as long as this call lasts: its link carries the other
  // calls to that member, and is never closed to make room.
  virtual void Vouch(NodeId member) = 0;

  // Opens another call on the same link, without a deadline. REQUIRES: the protocol is not "grpc".
  virtual std::shared_ptr<LinkCall> OpenOnSameLink(const LinkMethod& method) = 0;
  // The member for which another call on this link has vouched, or 0.
  virtual NodeId vouched_member() const = 0;
  // Of the link's recent pings; nullopt until the first is answered, and for "grpc".
  virtual std::optional<absl::Duration> round_trip() const = 0;

  // How long the caller waits.
  virtual absl::Duration timeout() const = 0;
  // The URL dialed, or the address that the link came from.
  virtual const std::string& remote() const = 0;
  // "frames", "tls" or "grpc"; empty until the link stands.
  virtual std::string_view protocol() const = 0;
};
using LinkCallRef = std::shared_ptr<LinkCall>;

struct LinkMethod {
  std::string_view path;     // as gRPC names it; a constant
  size_t message_bytes_max;  // of what this end takes
};

}  // namespace holdfast::server
