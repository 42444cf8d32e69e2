// A small HTTP/1.1 server: one loop thread for all connections.
//
// It reads requests (http_request_parser.h), gives each to the handler, and writes the
// answer when it comes, from whichever thread: whole, or streamed in chunks. A connection has one
// request at a time; what a client sends ahead waits in its socket.
//
// Why nothing here can grow: connections are limited in number, a request in bytes and in time, an
// answer that a client does not take in time (`stall_max`), all answers together in bytes
// (`max_buffered_bytes`), and all requests that arrive (`max_arriving_bytes`); who streams is told
// when to wait (HttpExchange::Write).
// Threads: the handler is called on the loop and must not block; HttpExchange from any thread.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "wire/http/http_exchange.h"
#include "wire/http/http_message.h"
#include "wire/net/event_loop.h"
#include "wire/net/socket.h"

namespace holdfast::server {

struct HttpShared;

inline constexpr size_t kUploadBytesPerSecondMin = size_t{64} << 10;
inline std::chrono::microseconds UploadTimeOf(size_t bytes) {
  return std::chrono::microseconds(bytes * 1'000'000 / kUploadBytesPerSecondMin);
}

class HttpServer {
 public:
  using Handler = std::function<void(HttpRequest, std::shared_ptr<HttpExchange>)>;
  struct Options {
    Handler handler;
    // Sees each request first, and may answer it or give headers for its answer; null: nobody.
    std::function<std::optional<HttpResponse>(const HttpRequest&, HttpHeaders*)> screen;
    // Requests that are handled as soon as their head is there; null: none.
    std::function<bool(const HttpRequest&)> streams_body;
    // Not 0: the request's path and body are a user's data. The path is never redirected, the body
    // may have so many bytes, and it gets the time that it needs at kUploadBytesPerSecondMin.
    std::function<size_t(const HttpRequest&)> data_body_bytes;
    size_t max_connections = 4096;
    // Beyond those, for one GET each: somebody must be able to ask how the server is.
    size_t max_brief_connections = 16;
    size_t max_head_bytes = 64 * 1024;
    size_t max_headers = 128;
    size_t max_body_bytes = 2 * 1024 * 1024;
    size_t max_buffered_bytes = size_t{256} << 20;
    size_t max_arriving_bytes = size_t{256} << 20;  // bodies of requests that are not complete
    // A stream's writer is asked to pause above it.
    size_t stream_buffer_bytes = 1024 * 1024;
    std::chrono::milliseconds head_max{10'000};     // from its first byte, or from the connect
    std::chrono::milliseconds request_max{60'000};  // the whole of it
    std::chrono::milliseconds idle_max{75'000};     // between two requests
    std::chrono::milliseconds stall_max{60'000};    // the client takes nothing of an answer
    EventLoop::Factory start_loop = EventLoop::Start;

    size_t DataBodyBytesOf(const HttpRequest& request) const {
      return data_body_bytes ? data_body_bytes(request) : 0;
    }
    // A 413 if the body is too long. `data_limit`: what DataBodyBytesOf has returned.
    std::optional<HttpResponse> RefuseBody(uint64_t bytes, size_t data_limit) const;
  };
  static absl::StatusOr<std::unique_ptr<HttpServer>> Start(const Options& options);
  ~HttpServer();

  // Any thread. The connection has been accepted; its bytes are unread. `brief`: it
  // gets one answer, to a GET or HEAD.
  void Take(Socket socket, bool brief = false);

  // Any thread. Has the connection closed soon that has waited longest between two requests. False:
  // none does.
  bool CloseIdlest();

  // Any thread. Closes every connection soon, which cancels its request. New ones are served.
  void CloseAll();

  // Takes no new requests, and ends streams at once. A connection closes after its response.
  void Drain();
  // Returns when no connection is left, or after that time.
  void AwaitEnd(std::chrono::milliseconds at_most);
  // Drains, gives the requests in progress `grace`, and then closes everything. Idempotent.
  void Stop(std::chrono::milliseconds grace);

  size_t connections() const;  // any thread

 private:
  explicit HttpServer(const Options& options);
  std::shared_ptr<HttpShared> shared_;
};

// Answers a request of either protocol, or has the handler do so. `target`: as it was written.
void RouteRequest(const HttpServer::Options& options, PortKind serves, std::string_view target,
                  HttpRequest request, std::shared_ptr<HttpExchange> exchange);

}  // namespace holdfast::server
