// Serves connections that speak HTTP/2: gRPC calls of all services (Wire W2), and HTTP beside them.
// docs/internals/wire.md has its rules.
//
//   socket ──► http2/connection ──► grpc/call ──► grpc/binding ──► a service's reactor
//                              └──► http2/http_stream ──► the handler of HTTP
//
// Threads: a few loops, each with its share of the connections, and one for HTTP's handler. All
// methods from any other thread.
#pragma once

#include <atomic>
#include <chrono>
#include <memory>
#include <vector>

#include "absl/status/statusor.h"
#include "wire/grpc/call.h"
#include "wire/grpc/call_routes.h"
#include "wire/http2/http_stream.h"
#include "wire/http2/ledger.h"
#include "wire/http2/limits.h"
#include "wire/http_server.h"
#include "wire/refusals.h"
#include "wire/socket.h"

namespace holdfast::server {

class RpcService;
struct Http2Worker;

class Http2Server {
 public:
  // What is pointed to outlives the server.
  struct Options {
    std::vector<RpcService*> services;
    // Takes the calls that no service names. Null: they are UNIMPLEMENTED.
    const RpcMethod* other_methods = nullptr;
    CallRoutes::CountsOf counts_of;
    // Its handlers, and the sizes of a body and of a stream's buffer.
    HttpServer::Options http;
    Http2Limits limits;
    Refusals* refusals = nullptr;  // required
    size_t loops = 1;
    EventLoop::Factory start_loop = EventLoop::Start;
  };
  static absl::StatusOr<std::unique_ptr<Http2Server>> Start(const Options& options);
  ~Http2Server();

  // Its bytes are unread. REQUIRES: before Drain and Cut.
  void Take(Socket socket);
  Ledger& ledger() { return ledger_; }

  // Tells every client to begin no more calls; a connection closes behind its last one.
  void Drain() { ledger_.TellAll(Ledger::Order::kDrain); }
  // Closes every connection, which cancels its calls.
  void Cut() { ledger_.TellAll(Ledger::Order::kCut); }
  // False: connections or calls are left after that time.
  bool AwaitEnd(std::chrono::milliseconds at_most) { return ledger_.AwaitNone(at_most); }
  // Cuts, and blocks until the services have finished every call. Idempotent.
  void Stop();

 private:
  explicit Http2Server(const Options& options);
  std::shared_ptr<Http2Stream> NewStream(Http2Connection* connection, int32_t id, Http2Head head);

  const CallRoutes routes_;
  Ledger ledger_;
  HttpHandling http_;
  std::vector<std::unique_ptr<Http2Worker>> workers_;
  std::atomic<size_t> taken_ = 0;
};

}  // namespace holdfast::server
