// A server's stream that ends with a status before its first message; deletes itself.
#pragma once

#include <grpcpp/support/status.h>

namespace holdfast::server {

// `Reactor`: what the method returns, such as BidiReactor<Request, Response>.
template <class Reactor>
class RefusedStream final : public Reactor {
 public:
  explicit RefusedStream(const grpc::Status& why) { this->Finish(why); }
  void OnDone() override { delete this; }
};

}  // namespace holdfast::server
