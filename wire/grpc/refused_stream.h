// A server's stream that ends with a status before its first message; deletes itself.
#pragma once

#include <grpcpp/support/status.h>

namespace holdfast::server {

// `Reactor`: what gRPC wants to be given, as grpc::ServerBidiReactor<Request, Response>.
template <class Reactor>
class RefusedStream final : public Reactor {
 public:
  explicit RefusedStream(const grpc::Status& why) { this->Finish(why); }
  void OnDone() override { delete this; }
};

}  // namespace holdfast::server
