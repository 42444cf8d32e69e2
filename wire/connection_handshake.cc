#include "wire/connection_handshake.h"

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <array>
#include <utility>

#include "base/strings.h"
#include "wire/http_message.h"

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
  const HttpResponse answer = PlainError(400, text);
  return EncodeHead(answer, static_cast<int64_t>(answer.body.size()), false, "close") + answer.body;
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

Greeting::Greeting(Socket socket, std::shared_ptr<const TlsContext> tls, bool offers_http2,
                   Refusals* refusals)
    : socket_(std::move(socket)),
      tls_(std::move(tls)),
      offers_http2_(offers_http2),
      refusals_(refusals),
      remote_(Remote::Of(socket_.fd())) {}

Greeting::State Greeting::Step() {
  if (state_ == State::kSilent) state_ = LookAtFirstBytes();
  if (state_ == State::kHandshake) state_ = Shake();
  if (state_ == State::kSecured) state_ = LookAtFirstBytes();
  if (state_ == State::kRefused && !socket_.Discard()) state_ = State::kGone;
  return state_;
}

Greeting::State Greeting::LookAtFirstBytes() {
  std::array<char, kHttp2Begin.size()> first;
  const Socket::Moved count = socket_.Peek(first);
  if (!count.has_value()) return State::kGone;
  const Protocol protocol = ProtocolOf({first.data(), *count});
  if (protocol == Protocol::kUndecided) return state_;
  const State decided = protocol == Protocol::kHttp2 ? State::kHttp2 : State::kHttp1;
  if (state_ == State::kSecured) return decided;
  if (first[0] == kTlsBegin) {
    if (tls_ == nullptr) return Refuse(BadRequest(kTlsOnPlain), kTlsOnPlain);
    return socket_.BeginTls(tls_, offers_http2_) ? State::kHandshake : State::kGone;
  }
  if (tls_ == nullptr) return decided;
  // Send no SETTINGS before the GOAWAY. gRPC clients would count the connection as successful, and
  // reconnect without a backoff.
  return Refuse(protocol == Protocol::kHttp2
                    ? GoAwayFrame(0, NGHTTP2_INADEQUATE_SECURITY, kPlainOnTls)
                    : BadRequest(kPlainOnTls),
                kPlainOnTls);
}

Greeting::State Greeting::Shake() {
  const absl::StatusOr<bool> done = socket_.Handshake();
  if (absl::IsCancelled(done.status())) return State::kGone;
  // OpenSSL has already sent the alert.
  if (!done.ok()) return Refuse("", base::Message(done.status()));
  if (!*done) return State::kHandshake;
  if (socket_.protocol().empty()) return State::kSecured;
  return socket_.protocol() == "h2" ? State::kHttp2 : State::kHttp1;
}

Greeting::State Greeting::Refuse(std::string_view answer, std::string_view why) {
  refusals_->Tell(Refusals::kHandshake, remote_, why);
  socket_.Write(answer);
  socket_.EndWriting();
  return State::kRefused;
}

}  // namespace holdfast::server
