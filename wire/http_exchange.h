// One HTTP request under way, as its handler sees it: the same over HTTP/1.1 and HTTP/2.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "absl/functional/any_invocable.h"
#include "wire/http_message.h"

namespace holdfast::server {

// In place of an answer for which there is no room. Its request was not refused.
inline constexpr std::string_view kAnswerDropped =
    "too many responses are waiting for slow clients: the request may have taken effect";

// Puts an answer into the words of its protocol. Threads: its connection's loop.
class HttpResponder {
 public:
  virtual ~HttpResponder() = default;
  // Send and Begin have no effect after Begin, Write and End none before it.
  virtual void Send(const HttpResponse& response) = 0;
  virtual void Begin(const HttpResponse& head) = 0;
  virtual void Write(std::string_view chunk) = 0;
  virtual void End() = 0;
};

// Its answer is either Send, or Begin, any number of Writes, and End. Forgotten unanswered, it is
// answered 500. What is done after the client has gone has no effect. Threads: all.
class HttpExchange {
 public:
  using Step = absl::AnyInvocable<void(HttpResponder&) &&>;
  // `reach` takes a step to the responder, unless the answer is complete or the client gone.
  HttpExchange(std::function<void(Step)> reach, size_t stream_buffer_bytes)
      : reach_(std::move(reach)), stream_buffer_bytes_(stream_buffer_bytes) {}
  ~HttpExchange();

  void Send(HttpResponse response);

  // A chunk at a time. False: so much waits for the client already that the caller should pause
  // until on_drained is called.
  void Begin(HttpResponse head);
  bool Write(std::string chunk);
  void End();

  // Set in the handler, not later. Called on the handler's thread, never after `on_closed` was.
  struct Callbacks {
    std::function<void()> on_drained;
    // The client is gone, or the server stops: once, and only before the answer is complete.
    std::function<void()> on_closed;
    // Only if HttpServer::Options::streams_body chose the request: the body as it comes, then once
    // with `last`. False: it is refused, and not read any further.
    std::function<bool(std::string_view piece, bool last)> on_body;
  };
  Callbacks callbacks;
  // Added to whatever the answer is. Set before the handler.
  HttpHeaders answer_headers;

  // For the connection, on the handler's thread. `bytes`: of chunks that the client has taken.
  void TellDrained(size_t bytes);
  void TellBody(std::string_view piece, bool last);
  void TellClosed() const;

 private:
  HttpResponse WithHeaders(HttpResponse response) const;

  const std::function<void(Step)> reach_;
  const size_t stream_buffer_bytes_;
  std::atomic<bool> answered_ = false;
  std::atomic<size_t> buffered_ = 0;       // streamed, and not yet taken by the client
  std::atomic<bool> wants_drain_ = false;  // somebody waits for on_drained
};

}  // namespace holdfast::server
