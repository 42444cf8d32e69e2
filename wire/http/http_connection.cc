#include "wire/http/http_connection.h"

#include <fmt/format.h>
#include <sys/epoll.h>

#include <algorithm>
#include <array>
#include <utility>

#include "base/memory_pressure.h"

namespace holdfast::server {
namespace {

// A whole record of TLS: a read leaves nothing behind that epoll would not tell of.
constexpr size_t kReadBytes = 16 * 1024;
// How long what a client still sends is thrown away after the last answer.
constexpr std::chrono::milliseconds kLingerMax{2'000};
// Of a body that is read only so that its refusal can follow.
constexpr uint64_t kDiscardedBytesMax = uint64_t{1} << 30;
constexpr size_t kShortAnswerBytes = 256;
constexpr std::string_view kContinue = "HTTP/1.1 100 Continue\r\n\r\n";
// A shortage of memory does not concern a request or a response up to this size.
constexpr size_t kModestBytes = size_t{256} << 10;

size_t LimitFor(size_t bytes, size_t share) {
  return bytes > kModestBytes ? base::MemoryPressure::Usable(share) : share;
}

}  // namespace

HttpConnection::HttpConnection(std::shared_ptr<HttpShared> shared, uint64_t id, Socket socket,
                               bool brief)
    : shared_(std::move(shared)),
      id_(id),
      socket_(std::move(socket)),
      brief_(brief),
      parser_({.max_head_bytes = shared_->options.max_head_bytes,
               .max_headers = shared_->options.max_headers}),
      since_(shared_->loop->now()) {}

HttpConnection::~HttpConnection() {
  CountAsIdle(false);
  shared_->loop->Forget(socket_.fd());
  shared_->buffered_bytes -= output_.size();
  shared_->arriving_bytes -= arriving_bytes_;
  TellClosed();
}

bool HttpConnection::Start() {
  events_ = EPOLLIN | EPOLLRDHUP;
  CountAsIdle(true);
  const auto on_events = [shared = shared_, id = id_](uint32_t events) {
    shared->With(id, [events](HttpConnection& connection) { return connection.OnEvents(events); });
  };
  if (!shared_->loop->Watch(socket_.fd(), events_, on_events)) return false;
  // The first bytes were looked at under TLS.
  return !socket_.HasPending() || OnEvents(EPOLLIN);
}

bool HttpConnection::OnEvents(uint32_t events) {
  if ((events & (EPOLLHUP | EPOLLERR)) != 0) return false;
  if (state_ == State::kLingering) return socket_.DiscardInput();
  if ((events & EPOLLIN) != 0 && !Read()) return false;
  if ((events & EPOLLRDHUP) != 0 && state_ != State::kReading) {
    // As Go's server, which etcd's is: whoever stops listening for more has left.
    peer_closed_ = true;
    TellClosed();
    if (streaming_) return false;
  }
  return Proceed();
}

bool HttpConnection::Expired(Time now) {
  if (socket_.CertificateRevoked()) return true;
  const HttpServer::Options& limits = shared_->options;
  if (base::MemoryPressure::IsHigh() && output_.size() > kModestBytes &&
      shared_->buffered_bytes - output_.size() >
          base::MemoryPressure::Usable(limits.max_buffered_bytes)) {
    return true;
  }
  const auto waited = now - since_;
  switch (state_) {
    case State::kLingering:
      return waited > kLingerMax;
    case State::kClosing:
      return waited > limits.stall_max;
    case State::kAnswering:
      if (!output_.empty()) return waited > limits.stall_max;
      return !complete_ && !streams_body_ && waited > limits.request_max;
    case State::kReading:
      if (!began_) return waited > (first_ ? limits.head_max : limits.idle_max);
      return waited > (has_head_ ? limits.request_max : limits.head_max);
  }
  return true;
}

bool HttpConnection::Read() {
  const bool wanted =
      state_ == State::kReading || (state_ == State::kAnswering && streams_body_ && !complete_);
  if (!wanted) return true;
  if (socket_.CertificateRevoked()) return false;
  std::array<char, kReadBytes> bytes;
  const Socket::IoResult count = socket_.Read(bytes);
  // In the middle of a request, or between two of them.
  if (!count.has_value()) return false;
  parser_.Add({bytes.data(), *count});
  return Parse();
}

bool HttpConnection::Parse() {
  if (!parser_.HasInput()) return true;
  if (!began_) {
    began_ = true;
    since_ = shared_->loop->now();
  }
  // The next request stays unread until this one is answered.
  while (!complete_) {
    std::optional<HttpResponse> refusal;
    switch (parser_.Next()) {
      case HttpRequestParser::Event::kNeedMore:
        return true;
      case HttpRequestParser::Event::kHead:
        refusal = OnHead(parser_.TakeHead());
        break;
      case HttpRequestParser::Event::kBody:
        refusal = OnBody(parser_.body());
        break;
      case HttpRequestParser::Event::kEnd:
        refusal = std::exchange(late_refusal_, std::nullopt);
        if (!refusal.has_value()) OnComplete();
        break;
      case HttpRequestParser::Event::kError:
        refusal = parser_.error_response();
        break;
    }
    if (!refusal.has_value()) continue;
    if (state_ == State::kAnswering) return false;  // in the middle of a streamed body
    Refuse(*refusal);
    return true;
  }
  if (state_ == State::kReading) Handle();
  return true;
}

void HttpConnection::Refuse(const HttpResponse& response) {
  keep_alive_ = false;
  state_ = State::kClosing;
  since_ = shared_->loop->now();
  Append(EncodeHead(response, static_cast<int64_t>(response.body.size()), false, "close"));
  Append(response.body);
}

void HttpConnection::Handle() {
  state_ = State::kAnswering;
  shared_->arriving_bytes -= std::exchange(arriving_bytes_, 0);
  first_ = false;
  told_closed_ = false;
  exchange_number_ = shared_->next_number++;
  head_only_ = request_.method == "HEAD";
  request_.tls = socket_.tls();
  request_.peer = RemoteAddress::Of(socket_.fd()).ToString();
  request_.certificate_name = socket_.CertificateName();
  request_.certificates = socket_.Certificates();
  auto reach = [shared = shared_, id = id_, number = exchange_number_](HttpExchange::Step step) {
    shared->loop->Post([shared, id, number, step = std::move(step)]() mutable {
      shared->With(id, [&](HttpConnection& connection) {
        if (connection.Present(number)) std::move(step)(static_cast<HttpResponder&>(connection));
        return connection.Proceed();
      });
    });
  };
  auto exchange =
      std::make_shared<HttpExchange>(std::move(reach), shared_->options.stream_buffer_bytes);
  exchange_ = exchange;
  RouteRequest(shared_->options, socket_.port_kind(), target_, std::move(request_),
               std::move(exchange));
}

void HttpConnection::TellClosed() {
  if (state_ != State::kAnswering || answer_complete_ || std::exchange(told_closed_, true)) return;
  if (const auto exchange = exchange_.lock()) exchange->NotifyClosed();
}

bool HttpConnection::Present(uint64_t number) const {
  return state_ == State::kAnswering && number == exchange_number_ && !answer_complete_;
}

void HttpConnection::Append(std::string_view bytes) {
  if (output_.empty()) since_ = shared_->loop->now();
  output_ += bytes;
  shared_->buffered_bytes += bytes.size();
}

void HttpConnection::Send(const HttpResponse& response) {
  if (streaming_) return;
  // A short one always passes: the refusal is one.
  if (response.body.size() > kShortAnswerBytes &&
      shared_->buffered_bytes + response.body.size() >
          LimitFor(response.body.size(), shared_->options.max_buffered_bytes)) {
    return Send(PlainError(503, kResponseDropped));
  }
  answer_complete_ = true;
  // What is left of a streamed body is not waited for.
  if (!complete_ || response.ends_connection) keep_alive_ = false;
  Append(EncodeHead(response, static_cast<int64_t>(response.body.size()), false, Fate()));
  if (!head_only_) Append(response.body);
  held_until_sent_ = response.held_until_sent;
}

void HttpConnection::Begin(const HttpResponse& head) {
  if (streaming_) return;
  streaming_ = true;
  sent_bytes_ = head.sent_bytes;
  // HTTP/1.0 knows no chunks: the answer ends with the connection.
  chunked_ = is_http11_;
  if (!chunked_) keep_alive_ = false;
  Append(EncodeHead(head, -1, chunked_, Fate()));
}

void HttpConnection::Write(std::string_view chunk) {
  if (!streaming_ || chunk.empty()) return;
  stream_unwritten_ += chunk.size();
  if (chunked_) Append(fmt::format("{:x}\r\n", chunk.size()));
  Append(chunk);
  if (chunked_) Append("\r\n");
}

void HttpConnection::End() {
  if (!streaming_) return;
  if (!complete_) keep_alive_ = false;
  if (chunked_) Append("0\r\n\r\n");
  answer_complete_ = true;
}

bool HttpConnection::Proceed() {
  if (is_aborted_) return false;
  // A client that sends ahead is served from what was read.
  do {
    if (!Flush()) return false;
    if (!output_.empty()) break;
    if (state_ == State::kAnswering && answer_complete_) {
      if (!KeepAlive()) {
        state_ = State::kClosing;
      } else {
        NextRequest();
        if (!Parse()) return false;
      }
    }
    if (state_ == State::kClosing && output_.empty()) {
      socket_.EndWriting();
      state_ = State::kLingering;
      since_ = shared_->loop->now();
      if (!socket_.DiscardInput()) return false;
    }
  } while (!output_.empty());
  UpdateEvents();
  return true;
}

bool HttpConnection::Flush() {
  if (socket_.CertificateRevoked()) return false;
  const Socket::IoResult count = socket_.Write(std::string_view(output_).substr(written_));
  if (!count.has_value()) return false;
  if (*count > 0) since_ = shared_->loop->now();
  if (sent_bytes_ != nullptr) *sent_bytes_ += *count;
  written_ += *count;
  if (written_ < output_.size()) return true;
  shared_->buffered_bytes -= output_.size();
  output_.clear();
  // A large answer's memory is not kept for the small ones that follow.
  if (output_.capacity() > kReadBytes) output_.shrink_to_fit();
  held_until_sent_.reset();
  written_ = 0;
  if (const size_t done = std::exchange(stream_unwritten_, 0); done > 0) {
    if (const auto exchange = exchange_.lock()) exchange->NotifyDrained(done);
  }
  return true;
}

void HttpConnection::CountAsIdle(bool idle) {
  if (std::exchange(counted_as_idle_, idle) == idle) return;
  idle ? ++shared_->idle_count : --shared_->idle_count;
}

void HttpConnection::UpdateEvents() {
  CountAsIdle(Idle());
  uint32_t wanted = 0;
  const bool reads = state_ == State::kReading || state_ == State::kLingering ||
                     (state_ == State::kAnswering && streams_body_ && !complete_);
  if (!peer_closed_) wanted |= EPOLLRDHUP;
  if (reads && !(peer_closed_ && state_ == State::kAnswering)) wanted |= EPOLLIN;
  if (!output_.empty()) wanted |= EPOLLOUT;
  if (wanted == events_) return;
  events_ = wanted;
  shared_->loop->Change(socket_.fd(), wanted);
}

void HttpConnection::NextRequest() {
  state_ = State::kReading;
  request_ = HttpRequest();
  target_.clear();
  began_ = has_head_ = complete_ = streams_body_ = false;
  streaming_ = chunked_ = head_only_ = answer_complete_ = false;
  exchange_.reset();
  sent_bytes_.reset();
  exchange_number_ = 0;
  since_ = shared_->loop->now();
}

std::optional<HttpResponse> HttpConnection::OnHead(HttpRequestParser::Head head) {
  has_head_ = true;
  is_http11_ = head.is_http11;
  keep_alive_ = head.keep_alive;
  target_ = std::move(head.target);
  request_.method = std::move(head.method);
  // Nobody here changes the protocol: an offer to is passed over, as the standard allows.
  request_.headers = std::move(head.headers);
  if (const std::string_view fault = HeadFault(request_, is_http11_); !fault.empty()) {
    return RejectionResponse(400, fault);
  }
  const bool asks_options = request_.method == "OPTIONS";
  if (!ParseTarget(target_, &request_) && !(asks_options && target_ == "*")) {
    return RejectionResponse(400, "not a path");
  }
  if (brief_ && request_.method != "GET" && request_.method != "HEAD" && !asks_options) {
    return RejectionResponse(503, "all connections are in use: only GET requests are served");
  }
  streams_body_ = shared_->options.streams_body && shared_->options.streams_body(request_);
  data_body_bytes_ = shared_->options.DataBodyBytesOf(request_);
  if (!streams_body_) {
    const uint64_t bytes = head.body_bytes.value_or(0);
    if (auto refusal = shared_->options.RefuseBody(bytes, data_body_bytes_)) {
      const bool is_sending = request_.Header("Expect").empty();
      return is_sending && bytes <= kDiscardedBytesMax ? Postpone(*std::move(refusal)) : refusal;
    }
  }
  // HTTP/1.0 has no such header, and would take the answer to it for the request's.
  if (const std::string_view expected = request_.Header("Expect");
      is_http11_ && !expected.empty()) {
    if (!EqualsIgnoringCase(expected, "100-continue")) {
      return RejectionResponse(417, "only 100-continue can be expected");
    }
    if (head.body_bytes != 0) Append(kContinue);
  }
  if (streams_body_) Handle();
  return std::nullopt;
}

std::optional<HttpResponse> HttpConnection::OnBody(std::string_view piece) {
  if (!streams_body_) {
    if (data_body_bytes_ != 0) {
      since_ = std::min<Time>(since_ + UploadTimeOf(piece.size()), shared_->loop->now());
    }
    if (late_refusal_.has_value()) {
      discarded_bytes_ += piece.size();
      return discarded_bytes_ > kDiscardedBytesMax ? late_refusal_ : std::nullopt;
    }
    const size_t size = request_.body.size() + piece.size();
    if (auto refusal = shared_->options.RefuseBody(size, data_body_bytes_))
      return Postpone(*std::move(refusal));
    if (shared_->arriving_bytes + piece.size() >
        LimitFor(size, shared_->options.max_arriving_bytes))
      return Postpone(RejectionResponse(503));
    shared_->arriving_bytes += piece.size();
    arriving_bytes_ += piece.size();
    request_.body += piece;
    return std::nullopt;
  }
  if (const auto exchange = exchange_.lock()) exchange->NotifyBody(piece, false);
  return std::nullopt;
}

// workerd reads no response before it has sent the whole body, and waits forever if it cannot.
std::optional<HttpResponse> HttpConnection::Postpone(HttpResponse refusal) {
  if (data_body_bytes_ == 0) return refusal;
  late_refusal_ = std::move(refusal);
  std::string().swap(request_.body);
  shared_->arriving_bytes -= std::exchange(arriving_bytes_, 0);
  return std::nullopt;
}

void HttpConnection::OnComplete() {
  complete_ = true;
  if (streams_body_) {
    if (const auto exchange = exchange_.lock()) exchange->NotifyBody({}, true);
  }
}

}  // namespace holdfast::server
