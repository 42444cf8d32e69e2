// Handles a new connection from its first byte until its protocol is known (W3 in
// docs/internals/wire.md). It performs the TLS handshake if the port uses TLS, and then detects the
// protocol from ALPN or from the first bytes.
//
// HTTP/2 begins with a fixed preface, "PRI * HTTP/2.0". Anything else is treated as HTTP/1.1. The
// bytes are only peeked at, so the socket's next owner reads them itself.
//
// Only one thread at a time may use a ConnectionHandshake.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "wire/net/rejections.h"
#include "wire/net/socket.h"

namespace holdfast::server {

enum class Protocol { kUndecided, kHttp1, kHttp2 };
// Detects the protocol from the first bytes of a connection. Returns kUndecided if more bytes are
// needed.
Protocol ProtocolOf(std::string_view first_bytes);

// Encodes an HTTP/2 GOAWAY frame (RFC 9113, 6.8), for cases in which no nghttp2 session can send
// it. `last_stream` is the highest stream that may have been processed, `error` is an HTTP/2 error
// code, and `why` becomes the debug data.
std::string GoAwayFrame(int32_t last_stream, uint32_t error, std::string_view why);

class ConnectionHandshake {
 public:
  // `tls` is null on a plaintext port. With `offers_http2`, ALPN may select h2. `rejections` counts
  // the handshakes that fail, and must outlive this object.
  ConnectionHandshake(Socket socket, std::shared_ptr<const TlsContext> tls, bool offers_http2,
                      Rejections* rejections);

  enum class State {
    kAwaitingFirstBytes,
    kTlsHandshake,
    kTlsEstablished,  // The TLS handshake is done, but the protocol is not known yet.
    kRejected,        // The client was sent the reason, and has not disconnected yet.
    kHttp1,
    kHttp2,
    kClosed
  };
  // Advances as far as the received bytes allow, and returns the new state. Call it whenever the
  // socket is ready. After kHttp1 or kHttp2, call TakeSocket(). After kClosed, destroy this object.
  // It has no timeout, so the caller must drop a connection that stalls.
  State Step();
  // Returns whether it holds a TLS session, which takes about 50 KiB.
  bool in_handshake() const { return socket_.tls(); }
  const RemoteAddress& remote() const { return remote_; }
  // Gives up the socket with its TLS session, if any. Step() must not be called afterwards.
  Socket TakeSocket() { return std::move(socket_); }

 private:
  State PeekFirstBytes();
  State ContinueTlsHandshake();
  State Reject(std::string_view response, std::string_view why);

  Socket socket_;
  std::shared_ptr<const TlsContext> tls_;
  bool offers_http2_;
  Rejections* rejections_;
  RemoteAddress remote_;
  State state_ = State::kAwaitingFirstBytes;
};

}  // namespace holdfast::server
