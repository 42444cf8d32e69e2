// The handler's view of one HTTP request in flight and its response. It is the same for HTTP/1.1
// and HTTP/2.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "absl/functional/any_invocable.h"
#include "wire/http/http_message.h"

namespace holdfast::server {

// The message that replaces a response for which no buffer space is left. The request itself was
// not rejected.
inline constexpr std::string_view kResponseDropped =
    "too many responses are waiting for slow clients: the request may have taken effect";

// Encodes a response for one protocol, HTTP/1.1 or HTTP/2. It is used only on its connection's
// event loop.
class HttpResponder {
 public:
  virtual ~HttpResponder() = default;
  // Send sends a whole response. Begin sends the status and headers of a streamed one, Write adds a
  // chunk, and End completes it. Send and Begin have no effect after Begin. Write and End have no
  // effect before it.
  virtual void Send(const HttpResponse& response) = 0;
  virtual void Begin(const HttpResponse& head) = 0;
  virtual void Write(std::string_view chunk) = 0;
  virtual void End() = 0;
  // Breaks the response off, so that the client sees that it is incomplete.
  virtual void Abort() = 0;
};

// A handler responds either with Send, or with Begin, any number of Writes, and End. If the
// exchange is destroyed without a response, it sends status 500, and after Begin it ends the
// response. Calls have no effect after the client has disconnected. It is thread-safe.
class HttpExchange {
 public:
  // One action on the response, such as writing a chunk. The exchange passes it to `dispatch`.
  using Step = absl::AnyInvocable<void(HttpResponder&) &&>;
  // `dispatch` must run a step on the connection's responder, unless the response is complete or
  // the client has disconnected. Write returns false while more than `stream_buffer_bytes` are
  // buffered.
  HttpExchange(std::function<void(Step)> dispatch, size_t stream_buffer_bytes)
      : dispatch_(std::move(dispatch)), stream_buffer_bytes_(stream_buffer_bytes) {}
  ~HttpExchange();

  void Send(HttpResponse response);

  // These stream a response in chunks. Write returns false if so much is buffered for the client
  // that the caller should pause until on_drained is called. The chunk is queued even then.
  void Begin(HttpResponse head);
  bool Write(std::string chunk);
  void End();
  // Ends the response as a lost connection would, and drops what is not sent yet.
  void Abort();

  // The handler must set these before it returns. They are called on the handler's thread, and
  // never after `on_closed` was called.
  struct Callbacks {
    // Called when buffered chunks have been sent after Write returned false.
    std::function<void()> on_drained;
    // Called when the client disconnects or the server stops. It is called at most once, and only
    // before the response is complete.
    std::function<void()> on_closed;
    // Used only for requests that HttpServer::Options::streams_body selects. It is called with each
    // piece of the body as it arrives, and then once with `last`. Returning false rejects the body,
    // and no more of it is read.
    std::function<bool(std::string_view piece, bool last)> on_body;
  };
  Callbacks callbacks;
  // Headers that the exchange adds to any response. HttpServer::Options::screen sets them before
  // the handler runs.
  HttpHeaders response_headers;

  // The connection calls these on the handler's thread, to invoke the callbacks. `bytes` is the
  // size of the chunks that the client has read.
  void NotifyDrained(size_t bytes);
  void NotifyBody(std::string_view piece, bool last);
  void NotifyClosed() const;

 private:
  HttpResponse WithHeaders(HttpResponse response) const;

  const std::function<void(Step)> dispatch_;
  const size_t stream_buffer_bytes_;
  std::atomic<bool> responded_ = false;
  std::atomic<size_t> buffered_ = 0;       // Streamed bytes that the client has not read yet.
  std::atomic<bool> wants_drain_ = false;  // Whether the handler waits for on_drained.
};

}  // namespace holdfast::server
