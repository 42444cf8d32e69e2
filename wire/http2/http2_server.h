// Serves HTTP/2 connections. One connection can carry gRPC calls to all services (Wire W2) as well
// as plain HTTP requests. docs/internals/wire.md has the rules.
//
//   socket ---> http2/connection ---> grpc/call ---> grpc/binding ---> a service's reactor
//                                +--> http2/http_stream ---> the HTTP handler
//
// The connections are spread over a few event loops, and the HTTP handler has a loop of its own.
// The methods may be called from any thread other than these loops.
#pragma once

#include <atomic>
#include <chrono>
#include <memory>
#include <vector>

#include "absl/status/statusor.h"
#include "wire/grpc/call_routes.h"
#include "wire/http/http_server.h"
#include "wire/http2/call.h"
#include "wire/http2/connection_tracker.h"
#include "wire/http2/http_stream.h"
#include "wire/http2/limits.h"
#include "wire/http2/turn_away.h"
#include "wire/net/rejections.h"
#include "wire/net/socket.h"

namespace holdfast::server {

class RpcService;
struct Http2Worker;

class Http2Server {
 public:
  // Everything that the options point to must outlive the server.
  struct Options {
    std::vector<RpcService*> services;
    // Handles calls to methods that no service has. If it is null, they fail with UNIMPLEMENTED.
    const RpcMethod* other_methods = nullptr;
    // Supplies the metrics of each gRPC method. If it is null, the calls are not counted.
    CallRoutes::CountsOf counts_of;
    // The HTTP handlers, and the size limits of a body and of a stream's buffer.
    HttpServer::Options http;
    Http2Limits limits;
    Rejections* rejections = nullptr;  // Counts and logs rejected clients. Must not be null.
    size_t loops = 1;                  // The number of event loops for connections. At least 1.
    EventLoop::Factory start_loop = EventLoop::Start;
    const TurnAway* turn_away = nullptr;  // If it is null, no client is ever turned away.
  };
  // Returns the value of Options::loops for a port that serves many machines.
  static size_t LoopsForThisMachine();
  // Starts the event loops. The server does not listen: it gets its connections from AddConnection.
  // Returns ResourceExhausted if no file descriptors are left.
  static absl::StatusOr<std::unique_ptr<Http2Server>> Start(const Options& options);
  ~Http2Server();

  // Starts serving a connection from which nothing has been read yet.
  // REQUIRES: neither Drain nor CloseAll has been called.
  void AddConnection(Socket socket);
  // Returns the tracker of all connections, which reports their memory and can evict an idle one.
  ConnectionTracker& tracker() { return tracker_; }

  // Tells every client to start no more calls. Each connection closes after its last call.
  void Drain() { tracker_.Broadcast(ConnectionTracker::Action::kDrain); }
  // Closes every connection, which cancels its calls.
  void CloseAll() { tracker_.Broadcast(ConnectionTracker::Action::kClose); }
  // Waits until all connections and calls have ended. Returns false if some are left after
  // `timeout`.
  bool AwaitAllClosed(std::chrono::milliseconds timeout) { return tracker_.AwaitEmpty(timeout); }
  // Closes every connection, and blocks until the services have finished every call. It is
  // idempotent.
  void Stop();

 private:
  explicit Http2Server(const Options& options);
  std::shared_ptr<Http2Stream> NewStream(Http2Connection* connection, int32_t id, Http2Head head);

  const CallRoutes routes_;
  ConnectionTracker tracker_;
  HttpHandling http_;
  std::vector<std::unique_ptr<Http2Worker>> workers_;
  std::atomic<size_t> connections_added_ = 0;
};

}  // namespace holdfast::server
