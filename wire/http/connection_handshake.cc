#include "wire/http/connection_handshake.h"

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <array>
#include <utility>

#include "base/strings.h"
#include "wire/http/http_message.h"

namespace holdfast::server {
namespace {

// This much of the preface is unambiguous, because "PRI" is not an HTTP/1.1 method.
constexpr std::string_view kHttp2Begin = "PRI * HTTP/2";
// The type of the record that a TLS handshake begins with.
constexpr char kTlsBegin = 0x16;
// These are the messages of Go's HTTP server, which people search for.
constexpr std::string_view kPlainOnTls = "Client sent an HTTP request to an HTTPS server.";
constexpr std::string_view kTlsOnPlain = "Client sent an HTTPS request to an HTTP server.";

std::string BadRequest(std::string_view text) {
  const HttpResponse response = PlainError(400, text);
  return EncodeHead(response, static_cast<int64_t>(response.body.size()), false, "close") +
         response.body;
}

}  // namespace

Protocol ProtocolOf(std::string_view first_bytes) {
  if (first_bytes.starts_with(kHttp2Begin)) return Protocol::kHttp2;
  return kHttp2Begin.starts_with(first_bytes) ? Protocol::kUndecided : Protocol::kHttp1;
}

std::string GoAwayFrame(int32_t last_stream, uint32_t error, std::string_view why) {
  std::string frame;
  const auto length = static_cast<uint32_t>(sizeof(last_stream) + sizeof(error) + why.size());
  base::AppendBigEndian32(frame, length << 8 | NGHTTP2_GOAWAY);
  frame.append(5, '\0');  // No flags, and stream 0.
  base::AppendBigEndian32(frame, static_cast<uint32_t>(last_stream));
  base::AppendBigEndian32(frame, error);
  return frame.append(why);
}

ConnectionHandshake::ConnectionHandshake(Socket socket, std::shared_ptr<const TlsContext> tls,
                                         bool offers_http2, Rejections* rejections)
    : socket_(std::move(socket)),
      tls_(std::move(tls)),
      offers_http2_(offers_http2),
      rejections_(rejections),
      remote_(RemoteAddress::Of(socket_.fd())) {}

ConnectionHandshake::State ConnectionHandshake::Step() {
  if (state_ == State::kAwaitingFirstBytes) state_ = PeekFirstBytes();
  if (state_ == State::kTlsHandshake) state_ = ContinueTlsHandshake();
  if (state_ == State::kTlsEstablished) state_ = PeekFirstBytes();
  if (state_ == State::kRejected && !socket_.DiscardInput()) state_ = State::kClosed;
  return state_;
}

ConnectionHandshake::State ConnectionHandshake::PeekFirstBytes() {
  std::array<char, kHttp2Begin.size()> first;
  const Socket::IoResult count = socket_.Peek(first);
  if (!count.has_value()) return State::kClosed;
  const Protocol protocol = ProtocolOf({first.data(), *count});
  if (protocol == Protocol::kUndecided) return state_;
  const State decided = protocol == Protocol::kHttp2 ? State::kHttp2 : State::kHttp1;
  if (state_ == State::kTlsEstablished) return decided;
  if (first[0] == kTlsBegin) {
    if (tls_ == nullptr) return Reject(BadRequest(kTlsOnPlain), kTlsOnPlain);
    return socket_.BeginTls(tls_, offers_http2_) ? State::kTlsHandshake : State::kClosed;
  }
  if (tls_ == nullptr) return decided;
  // Send no SETTINGS before the GOAWAY. gRPC clients would count the connection as successful, and
  // reconnect without a backoff.
  return Reject(protocol == Protocol::kHttp2
                    ? GoAwayFrame(0, NGHTTP2_INADEQUATE_SECURITY, kPlainOnTls)
                    : BadRequest(kPlainOnTls),
                kPlainOnTls);
}

ConnectionHandshake::State ConnectionHandshake::ContinueTlsHandshake() {
  const absl::StatusOr<bool> done = socket_.Handshake();
  if (absl::IsCancelled(done.status())) return State::kClosed;
  // OpenSSL has already sent the alert.
  if (!done.ok()) return Reject("", base::Message(done.status()));
  if (!*done) return State::kTlsHandshake;
  if (socket_.protocol().empty()) return State::kTlsEstablished;
  return socket_.protocol() == "h2" ? State::kHttp2 : State::kHttp1;
}

ConnectionHandshake::State ConnectionHandshake::Reject(std::string_view response,
                                                       std::string_view why) {
  rejections_->Record(Rejections::kHandshake, remote_, why);
  socket_.Write(response);
  socket_.EndWriting();
  return State::kRejected;
}

}  // namespace holdfast::server
