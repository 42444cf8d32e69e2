#include "wire/http2/http_stream.h"

#include <optional>
#include <string>
#include <utility>

#include "base/user_text.h"
#include "wire/http2/connection.h"

namespace holdfast::server {
namespace {

class HttpStream final : public Http2Stream,
                         public HttpResponder,
                         public std::enable_shared_from_this<HttpStream> {
 public:
  HttpStream(const HttpHandling* handling, Http2Connection* connection, int32_t id, Http2Head head)
      : handling_(handling),
        worker_(connection->worker()),
        connection_(connection),
        id_(id),
        head_(std::move(head)),
        account_(connection->account()),
        charge_(account_.get()),
        since_(worker_->loop->now()) {}

  void OnHead() override;
  void OnData(std::string_view bytes) override;
  void OnRequestEnd() override;
  Produced Produce(std::span<char> into) override;
  Time CheckDeadlines(Time now) override;
  void OnDrain() override {
    if (state_ == State::kStreaming) connection_->Reset(id_);
  }
  void OnClosed(bool response_sent) override;

  void Send(const HttpResponse& response) override;
  void Begin(const HttpResponse& head) override;
  void Write(std::string_view chunk) override;
  void End() override;
  void Abort() override { connection_->Reset(id_, NGHTTP2_INTERNAL_ERROR); }

 private:
  enum class State { kReading, kHandled, kStreaming, kComplete };

  std::optional<HttpResponse> ReadHead();
  void Handle();
  void PassBodyOn();
  void SendFields(const HttpResponse& response, bool streamed);
  void UpdateCharge() {
    charge_.Set(kOverheadBytes + 2 * head_.bytes() + body_.size() + out_.size());
  }
  // Runs `task` on the handler's loop, if the handler still has the exchange.
  template <class Task>
  void PostToHandler(Task task) {
    handling_->loop->Post([weak = exchange_, task = std::move(task)] {
      if (const auto exchange = weak.lock()) task(*exchange);
    });
  }

  const HttpHandling* const handling_;
  Http2Worker* const worker_;
  Http2Connection* connection_;  // Null once the stream is closed.
  const int32_t id_;
  const Http2Head head_;
  const std::shared_ptr<ConnectionTracker::Account> account_;
  ConnectionTracker::Charge charge_;
  State state_ = State::kReading;
  Time since_;  // When the request began, and later when the client last read part of the response.

  HttpRequest request_;
  std::string body_;            // The part that was not passed to the handler yet.
  size_t data_body_bytes_ = 0;  // From HttpServer::Options::data_body_bytes.
  bool streams_body_ = false;
  bool passing_body_ = false;  // Whether a piece of the body is on the handler's loop.
  bool end_to_pass_ = false;
  std::weak_ptr<HttpExchange> exchange_;
  std::shared_ptr<void> held_until_sent_;
  std::shared_ptr<std::atomic<uint64_t>> sent_bytes_;  // As in HttpResponse.

  std::string out_;
  size_t produced_ = 0;  // The bytes of out_ that were handed to nghttp2.
};

std::optional<HttpResponse> HttpStream::ReadHead() {
  if (head_.too_large) return RejectionResponse(431);
  if (account_->Full())
    return RejectionResponse(503, "too many bytes are in flight on this connection");
  request_.method = head_.Find(":method").value_or("");
  request_.tls = connection_->socket().tls();
  request_.peer = connection_->account()->remote().ToString();
  request_.certificate_name = connection_->account()->certificate_name();
  request_.certificates = connection_->account()->certificates();
  const std::optional<std::string_view> authority = head_.Find(":authority");
  if (authority.has_value()) request_.headers.emplace_back("host", *authority);
  for (size_t i = 0; i < head_.size(); ++i) {
    const auto [name, value] = head_[i];
    if (name.starts_with(':') || (name == "host" && value == authority)) continue;
    request_.headers.emplace_back(name, base::Trim(value));
  }
  if (const std::string_view fault = HeadFault(request_, true); !fault.empty()) {
    return RejectionResponse(400, fault);
  }
  const std::string_view target = head_.Find(":path").value_or("");
  if (!ParseTarget(target, &request_) && !(request_.method == "OPTIONS" && target == "*")) {
    return RejectionResponse(400, "not a path");
  }
  if (const std::string_view expected = request_.Header("Expect"); !expected.empty()) {
    if (!EqualsIgnoringCase(expected, "100-continue")) {
      return RejectionResponse(417, "only 100-continue can be expected");
    }
    connection_->SendContinue(id_);
  }
  return std::nullopt;
}

void HttpStream::OnHead() {
  UpdateCharge();
  if (const std::optional<HttpResponse> refusal = ReadHead()) return Send(*refusal);
  streams_body_ = handling_->options.streams_body && handling_->options.streams_body(request_);
  data_body_bytes_ = handling_->options.DataBodyBytesOf(request_);
  if (streams_body_) Handle();
}

void HttpStream::OnData(std::string_view bytes) {
  if (state_ == State::kComplete) return;
  if (!streams_body_) {
    const size_t size = body_.size() + bytes.size();
    if (auto refusal = handling_->options.RefuseBody(size, data_body_bytes_)) return Send(*refusal);
    if (data_body_bytes_ != 0) {
      since_ = std::min<Time>(since_ + UploadTimeOf(bytes.size()), worker_->loop->now());
    }
    if (account_->Full())
      return Send(RejectionResponse(503, "too many bytes are in flight on this connection"));
    connection_->Consume(id_, bytes.size());
  }
  body_ += bytes;
  UpdateCharge();
  if (streams_body_) PassBodyOn();
}

void HttpStream::OnRequestEnd() {
  if (state_ == State::kReading) {
    request_.body.swap(body_);  // Its memory stays charged.
    return Handle();
  }
  end_to_pass_ = true;
  PassBodyOn();
}

// Passes one piece at a time, which holds everything that has arrived since the last one.
void HttpStream::PassBodyOn() {
  if (passing_body_ || state_ == State::kComplete || (body_.empty() && !end_to_pass_)) return;
  passing_body_ = true;
  PostToHandler([loop = worker_->loop, weak = weak_from_this(), piece = std::exchange(body_, {}),
                 last = std::exchange(end_to_pass_, false)](HttpExchange& exchange) {
    if (!piece.empty()) exchange.NotifyBody(piece, false);
    if (last) exchange.NotifyBody({}, true);
    loop->Post([weak, bytes = piece.size()] {
      const auto self = weak.lock();
      if (self == nullptr || self->connection_ == nullptr) return;
      self->connection_->Consume(self->id_, bytes);
      self->passing_body_ = false;
      self->UpdateCharge();
      self->PassBodyOn();
    });
  });
}

void HttpStream::Handle() {
  const Http2Limits& limits = worker_->limits;
  std::shared_ptr<const void> ticket = connection_->http_request_refs().lock();
  const bool is_probe = ticket == nullptr && request_.method == "GET" && request_.body.empty();
  if (ticket == nullptr) connection_->http_request_refs() = ticket = std::make_shared<char>();
  if (!is_probe &&
      (std::cmp_greater(ticket.use_count(), limits.max_connection_http_requests) ||
       std::cmp_greater(handling_->request_refs.use_count(), limits.max_http_requests))) {
    return Send(RejectionResponse(503, "too many requests at once"));
  }
  state_ = State::kHandled;
  auto dispatch =
      [loop = worker_->loop, weak = weak_from_this(),
       tickets = std::pair(std::move(ticket), handling_->request_refs)](HttpExchange::Step step) {
        loop->Post([weak, step = std::move(step)]() mutable {
          const auto self = weak.lock();
          if (self != nullptr && self->state_ != State::kComplete) std::move(step)(*self);
        });
      };
  auto exchange =
      std::make_shared<HttpExchange>(std::move(dispatch), handling_->options.stream_buffer_bytes);
  exchange_ = exchange;
  handling_->loop->Post([handling = handling_, serves = connection_->socket().port_kind(),
                         target = std::string(head_.Find(":path").value_or("")),
                         request = std::move(request_), exchange = std::move(exchange)]() mutable {
    RouteRequest(handling->options, serves, target, std::move(request), std::move(exchange));
  });
}

void HttpStream::SendFields(const HttpResponse& response, bool streamed) {
  const std::string status = std::to_string(response.status);
  const std::string length = std::to_string(response.body.size());
  const std::string date = HttpDate();
  Http2Fields fields = {{":status", status},
                        {"content-type", response.content_type},
                        {"date", date},
                        {"x-content-type-options", "nosniff"}};  // Data stays text (Page U3).
  if (!streamed) fields.push_back({"content-length", length});
  // nghttp2 converts the names to lowercase.
  for (const auto& [name, value] : response.headers) fields.push_back({name, value});
  connection_->SendHead(id_, fields, streamed || !out_.empty());
  state_ = streamed ? State::kStreaming : State::kComplete;
  since_ = worker_->loop->now();
}

void HttpStream::Send(const HttpResponse& response) {
  if (state_ == State::kStreaming) return;
  if (response.body.size() > kSmallResponseBytes && account_->Full()) {
    return Send(PlainError(503, kResponseDropped));
  }
  if (head_.Find(":method") != "HEAD") out_ = response.body;
  held_until_sent_ = response.held_until_sent;
  UpdateCharge();
  SendFields(response, /*streamed=*/false);
}

void HttpStream::Begin(const HttpResponse& head) {
  if (state_ == State::kStreaming) return;
  sent_bytes_ = head.sent_bytes;
  SendFields(head, /*streamed=*/true);
}

void HttpStream::Write(std::string_view chunk) {
  if (state_ != State::kStreaming) return;
  if (out_.empty()) since_ = worker_->loop->now();
  out_ += chunk;
  UpdateCharge();
  connection_->Resume(id_);
}

void HttpStream::End() {
  if (state_ != State::kStreaming) return;
  state_ = State::kComplete;
  since_ = worker_->loop->now();
  connection_->Resume(id_);
}

Http2Stream::Produced HttpStream::Produce(std::span<char> into) {
  const size_t bytes = out_.copy(into.data(), into.size(), produced_);
  produced_ += bytes;
  if (sent_bytes_ != nullptr) *sent_bytes_ += bytes;
  since_ = worker_->loop->now();
  if (produced_ < out_.size()) return {bytes};
  if (state_ == State::kComplete) return {bytes, Produced::kEnd};
  if (const size_t taken = std::exchange(produced_, 0); taken > 0) {
    std::string().swap(out_);
    UpdateCharge();
    PostToHandler([taken](HttpExchange& exchange) { exchange.NotifyDrained(taken); });
  }
  return {bytes};
}

Http2Stream::Time HttpStream::CheckDeadlines(Time now) {
  const bool reading = state_ == State::kReading;
  if (!reading && state_ != State::kComplete && out_.empty()) return Time::max();
  const Time until = since_ + (reading ? worker_->limits.request_max : worker_->limits.stall_max);
  if (now < until) return until;
  reading ? Send(RejectionResponse(408)) : connection_->Reset(id_);
  return Time::max();
}

void HttpStream::OnClosed(bool /*answered*/) {
  connection_ = nullptr;
  const State before = std::exchange(state_, State::kComplete);
  if (before == State::kHandled || before == State::kStreaming) {
    PostToHandler([](HttpExchange& exchange) { exchange.NotifyClosed(); });
  }
}

}  // namespace

std::shared_ptr<Http2Stream> NewHttpStream(const HttpHandling* handling,
                                           Http2Connection* connection, int32_t id,
                                           Http2Head head) {
  return std::make_shared<HttpStream>(handling, connection, id, std::move(head));
}

}  // namespace holdfast::server
