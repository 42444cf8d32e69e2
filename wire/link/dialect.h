// How the calls of one link look as bytes: frames, or gRPC for members of an older release.
//
// No I/O and no clock. Calls go by number; what is said of one that is over is ignored.
// Threads: one at a time. The sink may call back.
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

class Dialect {
 public:
  // What the other end does.
  class Sink {
   public:
    virtual void OnOpen(uint32_t call, std::string_view path, absl::Duration timeout) = 0;
    // The next bytes of its messages, each of which has gRPC's prefix (wire/grpc/framing.h).
    virtual void OnData(uint32_t call, std::string_view bytes) = 0;
    virtual void OnWritesDone(uint32_t call) = 0;
    virtual void OnEnd(uint32_t call, const absl::Status& status) = 0;
    // One for each Ping, in order. Only frames report it.
    virtual void OnPong() = 0;

   protected:
    ~Sink() = default;
  };

  virtual ~Dialect() = default;

  // An error of either is the end of the link.
  virtual absl::Status Feed(std::string_view bytes) = 0;
  // Appends what may be sent now, until `out` has about `bytes`.
  virtual absl::Status Produce(std::string* out, size_t bytes) = 0;

  // As LinkCall's.
  virtual absl::StatusOr<uint32_t> Open(std::string_view path, absl::Duration timeout) = 0;
  virtual void Write(uint32_t call, std::string message) = 0;
  virtual void Finish(uint32_t call, const absl::Status& status) = 0;
  virtual void Cancel(uint32_t call, std::string_view why) = 0;
  virtual size_t unsent(uint32_t call) const = 0;
  // Of all calls, also of those whose status waits behind their messages.
  virtual size_t unsent() const = 0;
  // Lets the other end send so many more.
  virtual void Consume(uint32_t call, size_t bytes) = 0;
  // Makes the other end say something.
  virtual void Ping() = 0;
};

// Peers N1. What a dialer sends first is good HTTP/2: the preface, and SETTINGS with one setting of
// ours. Whoever knows that answers kLinkWelcome; whoever does not goes on in HTTP/2.
inline constexpr int32_t kLinkSetting = 0xf486;
inline constexpr std::string_view kLinkOffer{
    "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
    "\0\0\6\4\0\0\0\0\0"
    "\xf4\x86\0\0\0\1",
    39};
inline constexpr std::string_view kLinkWelcome = "holdfast links 1\n";

// Fed with what follows the offer or the welcome.
std::unique_ptr<Dialect> NewFrameDialect(bool dialed, Dialect::Sink* sink);
// Fed from the first byte; a dialer has sent the offer. `authority`: the HOST:PORT dialed, empty
// for an accepted link. Only the dialer opens calls.
std::unique_ptr<Dialect> NewGrpcDialect(std::string authority, Dialect::Sink* sink);

// The messages that one call has yet to send, as one run of bytes.
class MessageQueue {
 public:
  void Add(std::string message);
  // REQUIRES: `count` is at most bytes().
  void MoveTo(char* into, size_t count);
  size_t bytes() const { return bytes_; }

 private:
  std::deque<std::string> parts_;
  size_t taken_ = 0;  // of the first
  size_t bytes_ = 0;
};

// For a call beyond LinkLimits::kCalls.
absl::Status TooManyCalls();
// A status as the other end gave it, with a text that is safe in a line of the log.
absl::Status StatusFromWire(uint32_t code, std::string_view text);

}  // namespace holdfast::server
