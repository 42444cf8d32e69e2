// A connection from its first byte until it is known what it speaks (Wire W3): the handshake of
// TLS, if its port has that; then ALPN or the first bytes.
//
// HTTP/2 begins with a fixed preface, "PRI * HTTP/2.0"; whatever begins otherwise is taken for
// HTTP/1.1. The bytes are only looked at: the next owner reads them itself.
// Threads: one at a time.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "wire/refusals.h"
#include "wire/socket.h"

namespace holdfast::server {

enum class Protocol { kUndecided, kHttp1, kHttp2 };
// By the first bytes of a connection.
Protocol ProtocolOf(std::string_view first_bytes);

// HTTP/2's last word (RFC 9113, 6.8), for where there is no session to say it.
std::string GoAwayFrame(int32_t last_stream, uint32_t error, std::string_view why);

class Greeting {
 public:
  // `tls`: null on a plain port. `refusals` outlives it.
  Greeting(Socket socket, std::shared_ptr<const TlsContext> tls, bool offers_http2,
           Refusals* refusals);

  enum class State {
    kSilent,
    kHandshake,
    kSecured,  // and silent since
    kRefused,  // it was told why, and has not left yet
    kHttp1,
    kHttp2,
    kGone
  };
  // Goes on as far as what has come allows.
  State Step();
  // It holds a session of TLS, which takes some 50 KiB.
  bool in_handshake() const { return socket_.tls(); }
  const Remote& remote() const { return remote_; }
  Socket TakeSocket() { return std::move(socket_); }

 private:
  State LookAtFirstBytes();
  State Shake();
  State Refuse(std::string_view answer, std::string_view why);

  Socket socket_;
  std::shared_ptr<const TlsContext> tls_;
  bool offers_http2_;
  Refusals* refusals_;
  Remote remote_;
  State state_ = State::kSilent;
};

}  // namespace holdfast::server
