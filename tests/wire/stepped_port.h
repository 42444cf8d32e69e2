// A whole port without threads and in virtual time, for tests and fuzzers. Its reactors CHECK what
// gRPC promises them, and its end CHECKs that nothing is left.
//
// gRPC, with google.protobuf.BytesValue:   /t/Say   answers with its request
//                                          /t/Flood sends its request again and again
//                                          /t/Chat  answers each message with itself
// Metadata: `hold` (nothing is done before Release), and for Say `fail` (its request is the text of
// an error), `large` (the answer has kLargeBytes), `x-bin` (comes back as a trailer),
// `patient` (it waits for room before it answers, as reads do).
// With `large`, Chat begins with a message that all such calls share.
// HTTP: /hold waits for Release, /chat streams its body back, any other path tells its request.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "wire/client_acceptor.h"
#include "wire/http2_server.h"
#include "wire/http_server.h"

namespace holdfast::server {

class SteppedPort {
 public:
  static constexpr size_t kLargeBytes = 100'000;
  // What the services have seen.
  struct Seen {
    int begun = 0;
    int cancelled = 0;
    int done = 0;
    int written = 0;
    std::string certificate_name;
    std::vector<std::function<void()>> held;
    std::function<void()> cancel_last;
  };

  explicit SteppedPort(const Http2Limits& limits = {});
  ~SteppedPort();

  // The client's end of a connection that has passed the acceptor.
  int Connect(Protocol protocol, Serves serves = Serves::kAll);
  // An acceptor in front, on 127.0.0.1. Returns its port.
  uint16_t Listen(ClientAcceptor::Options options, std::shared_ptr<const TlsContext> tls);
  // Until nothing is left to do.
  void Run(std::chrono::milliseconds passed = {});
  void Release();

  Http2Server& http2() { return *http2_; }
  size_t undecided() const { return acceptor_->undecided(); }
  uint64_t refused(Refusals::Reason reason) const { return counts_.refusals.count(reason); }

  Seen seen;
  CallCounts calls;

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
