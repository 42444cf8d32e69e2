// Encodes the calls of one connection between members as frames (docs/internals/peers.md).
//
// A PeerProtocol does no I/O and reads no clock. Calls are identified by number, and operations on
// a call that has ended are ignored. Only one thread at a time may use it. The sink may call back
// into it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "wire/link/limits.h"

namespace holdfast::server {

// The handshake before the first frame (Peers N1). The connecting member sends kHandshakeOffer,
// which is valid HTTP/2: the preface, and SETTINGS with one setting that Holdfast defines. The
// other member replies with kHandshakeAccept.
inline constexpr std::string_view kHandshakeOffer{
    "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
    "\0\0\6\4\0\0\0\0\0"
    "\xf4\x86\0\0\0\1",
    39};
inline constexpr std::string_view kHandshakeAccept = "holdfast links 1\n";

// What an operator can do about a member of a release before 1.0.0.
inline constexpr std::string_view kOldPeerAdvice =
    "upgrade the cluster to 1.0.0 first, or stop all members and upgrade them together";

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
    // Called once for each Ping, in order.
    virtual void OnPong() = 0;

   protected:
    ~Sink() = default;
  };

  // `outgoing` is true on the side that opened the connection. `sink` must outlive this object.
  PeerProtocol(bool outgoing, Sink* sink) : sink_(sink), last_call_(outgoing ? UINT32_MAX : 0) {}

  // Processes the received bytes that follow the handshake. An error must close the connection.
  absl::Status Feed(std::string_view bytes);
  // Appends the bytes that may be sent now, until `out` has about `bytes`.
  void Produce(std::string* out, size_t bytes);

  // Starts a call of the method `path`, and returns its number. Like the methods below, it only
  // queues bytes for Produce. `timeout` is only passed on to the other end, and may be infinite.
  // Returns Unavailable if PeerLimits::kMaxCalls calls are open.
  absl::StatusOr<uint32_t> Open(std::string_view path, absl::Duration timeout);
  // Queues one message, and adds its length prefix.
  void Write(uint32_t call, std::string message);
  // Takes effect after the queued messages. On the callee, it ends the call with `status`. On the
  // caller, it only signals that no more messages follow.
  void Finish(uint32_t call, const absl::Status& status);
  // Ends the call at once, and drops its queued messages. The other end sees Cancelled.
  void Cancel(uint32_t call, std::string_view why);
  // Returns the bytes in the call's send queue, or 0 if there is no such call.
  size_t unsent(uint32_t call) const;
  // Returns the unsent bytes of all calls, including finished calls whose status waits behind their
  // messages.
  size_t unsent() const;
  // Opens the call's flow-control window by `bytes`. Call it when the reader is done with bytes
  // from Sink::OnData.
  void Consume(uint32_t call, size_t bytes);
  // Sends a ping, which the other end must respond to.
  void Ping();

 private:
  struct CallState {
    MessageQueue queue;
    std::optional<absl::Status> finish;  // It is sent after the queued messages.
    size_t send_window = PeerLimits::kWindowBytes;
    size_t receive_window = PeerLimits::kWindowBytes;
    size_t consumed = 0;  // Consumed bytes that were not credited to the sender yet.
  };

  // The calls of the connecting member have the odd numbers.
  bool IsOutgoingCall(uint32_t call) const { return call % 2 == last_call_ % 2; }
  CallState* Find(uint32_t call);
  // Processes and removes the complete frames at the front of `rest`.
  absl::Status ProcessFrames(std::string_view* rest);
  absl::Status ProcessFrame(uint8_t type_byte, uint32_t call, std::string_view body);
  absl::Status ProcessOpen(uint32_t call, uint32_t timeout_ms, std::string_view path);
  // Returns false if the call has nothing that may be sent.
  bool ProduceChunk(uint32_t call, CallState& state, size_t chunk_bytes, std::string* out);

  Sink* const sink_;
  uint32_t last_call_;
  uint32_t last_served_ = 0;
  std::map<uint32_t, CallState> calls_;
  std::string control_;  // Control frames, which are sent before all data.
  std::string partial_;  // The beginning of an incomplete frame.
};

}  // namespace holdfast::server
