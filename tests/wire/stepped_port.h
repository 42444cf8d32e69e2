// A complete client port (gRPC, HTTP/2 and HTTP/1.1) for tests and fuzzers, which runs without
// threads and in virtual time. Its reactors CHECK the guarantees that gRPC gives them, and its
// destructor CHECKs that no call or connection is left.
//
// It serves these gRPC methods, whose messages are google.protobuf.BytesValue:
//   /t/Say     Returns its request.
//   /t/Flood   Streams its request back 1,000 times.
//   /t/Chat    Echoes each message of a bidirectional stream.
//
// These keys in a call's metadata change the behavior:
//   hold       The method does nothing until Release is called.
//   fail       Say fails, with its request as the error message.
//   large      Say returns kLargeBytes. Chat begins with a message that all such calls share.
//   x-bin      Say returns the value as a trailer.
//   patient    Say waits for send capacity before it responds, as reads do.
//
// Over HTTP, /hold waits for Release, /chat streams its body back, and any other path returns a
// description of its request.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "wire/http/client_acceptor.h"
#include "wire/http/http_server.h"
#include "wire/http2/http2_server.h"

namespace holdfast::server {

class SteppedPort {
 public:
  static constexpr size_t kLargeBytes = 100'000;
  // What the services have observed: counts of calls and writes, and details of the latest call.
  struct Seen {
    int begun = 0;      // gRPC calls that reached their method.
    int cancelled = 0;  // Calls of a reactor's OnCancel or an HTTP exchange's on_closed.
    int done = 0;       // Calls of a reactor's OnDone.
    int written = 0;    // Successful writes of Flood, and calls of on_drained for HTTP /chat.
    std::string certificate_name;  // The name in the client certificate of the latest gRPC call.
    // The work that waits for Release.
    std::vector<std::function<void()>> held;
    // Cancels the latest gRPC call from the server's side.
    std::function<void()> cancel_last;
  };

  explicit SteppedPort(const Http2Limits& limits = {});
  ~SteppedPort();

  // Adds a connection that skips the acceptor's protocol detection. Returns the file descriptor of
  // the client's end, which is non-blocking and which the caller must close. `port_kind` limits
  // which requests the connection may make.
  int Connect(Protocol protocol, PortKind port_kind = PortKind::kAll);
  // Starts an acceptor on 127.0.0.1 in front of the servers. Returns its port number. A null `tls`
  // means plaintext. It overwrites on_http1, on_http2, counts and start_loop in `options`.
  uint16_t Listen(ClientAcceptor::Options options, std::shared_ptr<const TlsContext> tls);
  // Advances time by `passed`, and runs the event loops until they are idle.
  void Run(std::chrono::milliseconds passed = {});
  // Continues all held calls and HTTP requests.
  void Release();

  Http2Server& http2() { return *http2_; }
  // Returns the number of accepted connections whose protocol is not known yet. REQUIRES: Listen
  // was called.
  size_t undecided() const { return acceptor_->undecided(); }
  // Returns how many rejections the port has recorded for this reason.
  uint64_t refused(Rejections::Reason reason) const { return counts_.rejections.count(reason); }

  Seen seen;
  CallCounts calls;  // The metrics of all gRPC methods together.

 private:
  EventLoop::Factory LoopFactory();
  void Handle(const HttpRequest& request, const std::shared_ptr<HttpExchange>& exchange);

  ConnectionCounts counts_;
  std::vector<std::shared_ptr<EventLoop>> loops_;
  std::unique_ptr<RpcService> service_;
  std::unique_ptr<HttpServer> http1_;
  std::unique_ptr<Http2Server> http2_;
  std::unique_ptr<ClientAcceptor> acceptor_;
};

}  // namespace holdfast::server
