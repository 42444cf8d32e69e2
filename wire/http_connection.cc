#include "wire/http_connection.h"

#include <fmt/format.h>
#include <sys/epoll.h>

#include <algorithm>
#include <array>
#include <utility>

#include "base/user_text.h"

namespace holdfast::server {
namespace {

// A whole record of TLS: a read leaves nothing behind that epoll would not tell of.
constexpr size_t kReadBytes = 16 * 1024;
// How long what a client still sends is thrown away after the last answer.
constexpr std::chrono::milliseconds kLingerMax{2'000};
constexpr size_t kShortAnswerBytes = 256;
constexpr std::string_view kContinue = "HTTP/1.1 100 Continue\r\n\r\n";

}  // namespace

HttpConnection::HttpConnection(std::shared_ptr<HttpShared> shared, uint64_t id, Socket socket,
                               bool brief)
    : shared_(std::move(shared)),
      id_(id),
      socket_(std::move(socket)),
      brief_(brief),
      since_(shared_->loop->now()) {
  http_parser_init(&parser_, HTTP_REQUEST);
  parser_.data = this;
}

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
  if (state_ == State::kLingering) return socket_.Discard();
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
  if (socket_.Revoked()) return true;
  const HttpServer::Options& limits = shared_->options;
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
  if (!wanted || !input_.empty()) return true;
  std::array<char, kReadBytes> bytes;
  const Socket::Moved count = socket_.Read(bytes);
  // In the middle of a request, or between two of them.
  if (!count.has_value()) return false;
  input_.assign(bytes.data(), *count);
  return Parse();
}

bool HttpConnection::Parse() {
  if (input_.empty()) return true;
  if (!began_) {
    began_ = true;
    since_ = shared_->loop->now();
  }
  http_parser_pause(&parser_, 0);
  const size_t n = http_parser_execute(&parser_, &Settings(), input_.data(), input_.size());
  const http_errno error = HTTP_PARSER_ERRNO(&parser_);
  if (error == HPE_PAUSED) {
    input_.erase(0, n);
  } else {
    input_.clear();
  }
  if (error != HPE_OK && error != HPE_PAUSED) {
    if (state_ == State::kAnswering) return false;  // in the middle of a streamed body
    Refuse(refused_ != 0 ? Refusal(refused_, refused_why_)
                         : Refusal(400, http_errno_description(error)));
    return true;
  }
  if (complete_ && state_ == State::kReading) Handle();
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
  request_.peer = Remote::Of(socket_.fd()).ToString();
  request_.certificate_name = socket_.CertificateName();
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
  RouteRequest(shared_->options, socket_.serves(), target_, std::move(request_),
               std::move(exchange));
}

void HttpConnection::TellClosed() {
  if (state_ != State::kAnswering || answer_complete_ || std::exchange(told_closed_, true)) return;
  if (const auto exchange = exchange_.lock()) exchange->TellClosed();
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
      shared_->buffered_bytes + response.body.size() > shared_->options.max_buffered_bytes) {
    return Send(PlainError(503, kAnswerDropped));
  }
  answer_complete_ = true;
  // What is left of a streamed body is not waited for.
  if (!complete_) keep_alive_ = false;
  Append(EncodeHead(response, static_cast<int64_t>(response.body.size()), false, Fate()));
  if (!head_only_) Append(response.body);
}

void HttpConnection::Begin(const HttpResponse& head) {
  if (streaming_) return;
  streaming_ = true;
  // HTTP/1.0 knows no chunks: the answer ends with the connection.
  chunked_ = IsHttp11();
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
      if (!socket_.Discard()) return false;
    }
  } while (!output_.empty());
  UpdateEvents();
  return true;
}

bool HttpConnection::Flush() {
  const Socket::Moved count = socket_.Write(std::string_view(output_).substr(written_));
  if (!count.has_value()) return false;
  if (*count > 0) since_ = shared_->loop->now();
  written_ += *count;
  if (written_ < output_.size()) return true;
  shared_->buffered_bytes -= output_.size();
  output_.clear();
  // A large answer's memory is not kept for the small ones that follow.
  if (output_.capacity() > kReadBytes) output_.shrink_to_fit();
  written_ = 0;
  if (const size_t done = std::exchange(stream_unwritten_, 0); done > 0) {
    if (const auto exchange = exchange_.lock()) exchange->TellDrained(done);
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
  head_bytes_ = 0;
  value_began_ = began_ = has_head_ = complete_ = streams_body_ = false;
  streaming_ = chunked_ = head_only_ = answer_complete_ = false;
  exchange_.reset();
  exchange_number_ = 0;
  since_ = shared_->loop->now();
}

const http_parser_settings& HttpConnection::Settings() {
  static const http_parser_settings settings = [] {
    http_parser_settings s;
    http_parser_settings_init(&s);
    s.on_url = [](http_parser* p, const char* at, size_t n) { return Of(p)->OnUrl({at, n}); };
    s.on_header_field = [](http_parser* p, const char* at, size_t n) {
      return Of(p)->OnHeaderName({at, n});
    };
    s.on_header_value = [](http_parser* p, const char* at, size_t n) {
      return Of(p)->OnHeaderValue({at, n});
    };
    s.on_headers_complete = [](http_parser* p) { return Of(p)->OnHeadComplete(); };
    s.on_body = [](http_parser* p, const char* at, size_t n) { return Of(p)->OnBody({at, n}); };
    s.on_message_complete = [](http_parser* p) { return Of(p)->OnComplete(); };
    return s;
  }();
  return settings;
}

int HttpConnection::RefuseWith(int status, std::string_view why) {
  refused_ = status;
  refused_why_ = why;
  return -1;
}

int HttpConnection::CountHead(size_t bytes) {
  head_bytes_ += bytes;
  return head_bytes_ > shared_->options.max_head_bytes ? RefuseWith(431) : 0;
}

int HttpConnection::OnUrl(std::string_view piece) {
  target_ += piece;
  return CountHead(piece.size());
}

int HttpConnection::OnHeaderName(std::string_view piece) {
  if (complete_ || has_head_) return 0;  // a trailer: not kept
  auto& headers = request_.headers;
  if (headers.empty() || value_began_) {
    if (headers.size() == shared_->options.max_headers) return RefuseWith(431);
    headers.emplace_back();
    value_began_ = false;
  }
  headers.back().first += piece;
  return CountHead(piece.size());
}

int HttpConnection::OnHeaderValue(std::string_view piece) {
  if (has_head_) return CountHead(piece.size());
  value_began_ = true;
  request_.headers.back().second += piece;
  return CountHead(piece.size());
}

int HttpConnection::OnHeadComplete() {
  has_head_ = true;
  // Nobody here changes the protocol: an offer to is passed over, as the standard allows.
  parser_.upgrade = 0;
  keep_alive_ = http_should_keep_alive(&parser_) != 0;
  request_.method = http_method_str(static_cast<http_method>(parser_.method));
  for (auto& [name, value] : request_.headers) value = base::Trim(value);
  if (const std::string_view fault = HeadFault(request_, IsHttp11()); !fault.empty()) {
    return RefuseWith(400, fault);
  }
  const bool asks_options = request_.method == "OPTIONS";
  if (!ParseTarget(target_, &request_) && !(asks_options && target_ == "*")) {
    return RefuseWith(400, "not a path");
  }
  if (brief_ && request_.method != "GET" && request_.method != "HEAD" && !asks_options) {
    return RefuseWith(503, "all connections are in use: only GET requests are served");
  }
  const bool has_length = parser_.content_length != UINT64_MAX;
  streams_body_ = shared_->options.streams_body && shared_->options.streams_body(request_);
  if (!streams_body_ && has_length && parser_.content_length > shared_->options.max_body_bytes) {
    return RefuseWith(413);
  }
  // HTTP/1.0 has no such header, and would take the answer to it for the request's.
  if (const std::string_view expected = request_.Header("Expect");
      IsHttp11() && !expected.empty()) {
    if (!EqualsIgnoringCase(expected, "100-continue")) {
      return RefuseWith(417, "only 100-continue can be expected");
    }
    const bool has_body =
        (parser_.flags & F_CHUNKED) != 0 || (has_length && parser_.content_length > 0);
    if (has_body) Append(kContinue);
  }
  if (streams_body_) Handle();
  return 0;
}

int HttpConnection::OnBody(std::string_view piece) {
  if (!streams_body_) {
    if (request_.body.size() + piece.size() > shared_->options.max_body_bytes) {
      return RefuseWith(413);
    }
    if (shared_->arriving_bytes + piece.size() > shared_->options.max_arriving_bytes) {
      return RefuseWith(503);
    }
    shared_->arriving_bytes += piece.size();
    arriving_bytes_ += piece.size();
    request_.body += piece;
    return 0;
  }
  if (const auto exchange = exchange_.lock()) exchange->TellBody(piece, false);
  return 0;
}

int HttpConnection::OnComplete() {
  complete_ = true;
  if (streams_body_) {
    if (const auto exchange = exchange_.lock()) exchange->TellBody({}, true);
  }
  // The next request stays unread until this one is answered.
  http_parser_pause(&parser_, 1);
  return 0;
}

}  // namespace holdfast::server
