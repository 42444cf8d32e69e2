// A reactor that rejects a streaming call: it finishes with a status before any message, and then
// deletes itself.
#pragma once

#include <grpcpp/support/status.h>

namespace holdfast::server {

// `Reactor` is the type that the method returns, such as BidiReactor<Request, Response>. A method
// uses it as `return new RefusedStream<Reactor>(status);`.
template <class Reactor>
class RefusedStream final : public Reactor {
 public:
  explicit RefusedStream(const grpc::Status& why) { this->Finish(why); }
  void OnDone() override { delete this; }
};

}  // namespace holdfast::server
