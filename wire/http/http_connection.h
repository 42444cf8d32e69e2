// One HTTP/1.1 connection on the loop of its HttpServer. Internal to http_server.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>

#include "absl/functional/function_ref.h"
#include "wire/http/http_request_parser.h"
#include "wire/http/http_server.h"
#include "wire/net/event_loop.h"

namespace holdfast::server {

class HttpConnection;

// What exchanges and connections share. Outlives the server: an exchange may be answered late.
struct HttpShared {
  explicit HttpShared(const HttpServer::Options& o) : options(o) {}

  const HttpServer::Options options;
  std::shared_ptr<EventLoop> loop;
  std::atomic<size_t> connection_count = 0;
  std::atomic<size_t> idle_count = 0;
  std::atomic<uint64_t> next_number = 1;  // of exchanges

  // Loop thread.
  std::unordered_map<uint64_t, std::unique_ptr<HttpConnection>> connections;
  size_t buffered_bytes = 0;  // of all answers
  size_t arriving_bytes = 0;  // of all bodies that are not complete
  bool stopping = false;

  // Loop thread. False: none is idle.
  bool CloseIdlest();
  // Loop thread. Closes that connection, if it is still there, unless it `stays`.
  void With(uint64_t id, absl::FunctionRef<bool(HttpConnection&)> stays);
};

// Threads: the loop.
class HttpConnection final : private HttpResponder {
 public:
  using Time = EventLoop::Clock::time_point;
  HttpConnection(std::shared_ptr<HttpShared> shared, uint64_t id, Socket socket, bool brief);
  ~HttpConnection() override;

  // False: to be closed, here and from everything below that says bool.
  bool Start();
  bool OnEvents(uint32_t events);
  bool Expired(Time now);
  // True: nothing is under way.
  bool Idle() const { return state_ == State::kReading && !began_ && output_.empty(); }
  bool Streaming() const { return state_ == State::kAnswering && streaming_; }
  Time idle_since() const { return since_; }

 private:
  // kReading: for a request. kAnswering: one is with the handler, or its answer is being written.
  // kClosing: the last answer is being written. kLingering: it is, and what the client still sends
  // is thrown away, for closing with unread bytes would cut the answer off.
  enum class State { kReading, kAnswering, kClosing, kLingering };

  void Send(const HttpResponse& response) override;
  void Begin(const HttpResponse& head) override;
  void Write(std::string_view chunk) override;
  void End() override;
  void Abort() override { is_aborted_ = true; }
  // Writes, and goes on to the next request.
  bool Proceed();

  bool Read();
  bool Parse();
  bool Flush();
  void Refuse(const HttpResponse& response);
  void UpdateEvents();
  void CountAsIdle(bool idle);
  void NextRequest();
  void Handle();
  void TellClosed();
  bool Present(uint64_t number) const;
  void Append(std::string_view bytes);
  bool KeepAlive() const { return keep_alive_ && !brief_ && !peer_closed_ && !shared_->stopping; }

  // What the answer's head says of it. Clients of HTTP/1.0 wait for its end unless they are told.
  std::string_view Fate() const {
    if (!KeepAlive()) return "close";
    return is_http11_ ? "" : "keep-alive";
  }

  // Both return the refusal of the request, if there is one.
  std::optional<HttpResponse> OnHead(HttpRequestParser::Head head);
  std::optional<HttpResponse> OnBody(std::string_view piece);
  // Returns the refusal, or keeps it until the end of a body that is a user's data.
  std::optional<HttpResponse> Postpone(HttpResponse refusal);
  void OnComplete();

  const std::shared_ptr<HttpShared> shared_;
  const uint64_t id_;
  Socket socket_;
  const bool brief_;
  uint32_t events_ = 0;
  bool counted_as_idle_ = false;
  State state_ = State::kReading;

  // The request.
  HttpRequestParser parser_;
  std::string target_;
  HttpRequest request_;
  size_t arriving_bytes_ = 0;   // this connection's part
  size_t data_body_bytes_ = 0;  // HttpServer::Options::data_body_bytes
  std::optional<HttpResponse> late_refusal_;
  uint64_t discarded_bytes_ = 0;
  bool is_http11_ = true;
  bool began_ = false;     // its first byte is there
  bool has_head_ = false;  // the whole head is
  bool complete_ = false;  // all of it is
  bool streams_body_ = false;
  bool keep_alive_ = true;
  bool peer_closed_ = false;
  bool first_ = true;  // no request was answered yet
  Time since_;         // the begin of the present wait: for a request, or for the client to take
                       // something of the answer

  // The answer.
  std::weak_ptr<HttpExchange> exchange_;
  uint64_t exchange_number_ = 0;
  bool told_closed_ = false;
  bool streaming_ = false;
  bool chunked_ = false;
  bool head_only_ = false;
  bool answer_complete_ = false;
  std::string output_;
  std::shared_ptr<void> held_until_sent_;
  std::shared_ptr<std::atomic<uint64_t>> sent_bytes_;  // As in HttpResponse.
  bool is_aborted_ = false;
  size_t written_ = 0;  // of output_
  size_t stream_unwritten_ = 0;
};

}  // namespace holdfast::server
