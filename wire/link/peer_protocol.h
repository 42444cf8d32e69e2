// Encodes the calls of one connection between members as bytes. There are two implementations:
// Holdfast's own frames, and gRPC for members of older releases.
//
// A PeerProtocol does no I/O and reads no clock. Calls are identified by number, and operations on
// a call that has ended are ignored. Only one thread at a time may use it. The sink may call back
// into it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "absl/time/time.h"

namespace holdfast::server {

class PeerProtocol {
 public:
  // Receives the events that the other end causes.
  class Sink {
   public:
    // The other end has opened a call of the method `path`, with this timeout, which is
    // infinite if the call has none.
    virtual void OnOpen(uint32_t call, std::string_view path, absl::Duration timeout) = 0;
    // Delivers the next bytes of the call's messages. Each message has gRPC's length prefix
    // (wire/grpc/framing.h).
    virtual void OnData(uint32_t call, std::string_view bytes) = 0;
    // The caller at the other end sends no more messages.
    virtual void OnWritesDone(uint32_t call) = 0;
    // The call has ended: the callee has finished it with `status`, or it was aborted.
    virtual void OnEnd(uint32_t call, const absl::Status& status) = 0;
    // Called once for each Ping, in order. Only the frame protocol reports it.
    virtual void OnPong() = 0;

   protected:
    ~Sink() = default;
  };

  virtual ~PeerProtocol() = default;

  // Processes received bytes. An error from Feed or Produce must close the connection.
  virtual absl::Status Feed(std::string_view bytes) = 0;
  // Appends the bytes that may be sent now, until `out` has about `bytes`.
  virtual absl::Status Produce(std::string* out, size_t bytes) = 0;

  // Starts a call of the method `path`, and returns its number. Like the methods below, it only
  // queues bytes for Produce. `timeout` is only passed on to the other end, and may be infinite.
  // Returns TooManyCalls() if the connection is full.
  virtual absl::StatusOr<uint32_t> Open(std::string_view path, absl::Duration timeout) = 0;
  // Queues one message, and adds its length prefix.
  virtual void Write(uint32_t call, std::string message) = 0;
  // Takes effect after the queued messages. On the callee, it ends the call with `status`. On the
  // caller, it only signals that no more messages follow.
  virtual void Finish(uint32_t call, const absl::Status& status) = 0;
  // Ends the call at once, and drops its queued messages. The other end sees Cancelled.
  virtual void Cancel(uint32_t call, std::string_view why) = 0;
  // Returns the bytes in the call's send queue, or 0 if there is no such call.
  virtual size_t unsent(uint32_t call) const = 0;
  // Returns the unsent bytes of all calls, including finished calls whose status waits behind their
  // messages.
  virtual size_t unsent() const = 0;
  // Opens the call's flow-control window by `bytes`. Call it when the reader is done with bytes
  // from Sink::OnData.
  virtual void Consume(uint32_t call, size_t bytes) = 0;
  // Sends a ping, which the other end must respond to.
  virtual void Ping() = 0;
};

// The handshake that selects the protocol (Peers N1). The connecting member first sends
// kHandshakeOffer, which is valid HTTP/2: the preface, and SETTINGS with one setting that Holdfast
// defines. A member that knows this setting replies with kHandshakeAccept. Any other continues in
// HTTP/2.
inline constexpr int32_t kHandshakeSetting = 0xf486;
inline constexpr std::string_view kHandshakeOffer{
    "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
    "\0\0\6\4\0\0\0\0\0"
    "\xf4\x86\0\0\0\1",
    39};
inline constexpr std::string_view kHandshakeAccept = "holdfast links 1\n";

// Creates the frame protocol. Feed it the bytes that follow the handshake. `outgoing` is true on
// the side that opened the connection. Here and below, `sink` must outlive the result.
std::unique_ptr<PeerProtocol> NewFrameProtocol(bool outgoing, PeerProtocol::Sink* sink);
// Creates the gRPC protocol. Feed it everything from the first byte. The connecting side must
// already have sent kHandshakeOffer, and only that side can open calls. `authority` is the
// HOST:PORT that was connected to, or empty for an accepted connection.
std::unique_ptr<PeerProtocol> NewGrpcProtocol(std::string authority, PeerProtocol::Sink* sink);

// The messages that one call has yet to send, with their length prefixes, as one sequence of bytes.
class MessageQueue {
 public:
  void Add(std::string message);
  // Moves the first `count` bytes to `into`. REQUIRES: `count` is at most bytes().
  void MoveTo(char* into, size_t count);
  size_t bytes() const { return bytes_; }

 private:
  std::deque<std::string> parts_;
  size_t taken_ = 0;  // The bytes of the first part that were already moved.
  size_t bytes_ = 0;
};

// Returns the Unavailable error for a call beyond the PeerLimits::kMaxCalls that one connection may
// have open.
absl::Status TooManyCalls();
// Builds the status that the other end has sent, with a message that is safe to log. `code` is a
// gRPC status code. An invalid one becomes Unknown.
absl::Status StatusFromWire(uint32_t code, std::string_view text);

}  // namespace holdfast::server
