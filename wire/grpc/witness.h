// Hears what becomes of one call, whichever way the call came. The doorkeeper gives it one.
#pragma once

#include <memory>
#include <string_view>

#include "absl/status/status.h"

namespace google::protobuf {
class Message;
}  // namespace google::protobuf
namespace grpc {
class ServerContextBase;
namespace experimental {
class ServerInterceptorFactoryInterface;
}  // namespace experimental
}  // namespace grpc

namespace holdfast::server {

// Threads: all; nothing blocks.
class Witness {
 public:
  virtual ~Witness() = default;
  // What only the service knows. Before it finishes; `field` is a literal.
  virtual void Note(std::string_view field, std::string_view value) = 0;
  // One request of a stream that goes on. May come after the call is gone.
  virtual void OnRefused(const google::protobuf::Message& request, const absl::Status& why) = 0;
  // What the service finished with, also if the caller has left. The request is still there.
  virtual void OnEnd(const absl::Status& status) = 0;
};

// A server of gRPC's shows a call's status to an interceptor alone, so that keeps the witness.
std::unique_ptr<grpc::experimental::ServerInterceptorFactoryInterface> NewWitnessInterceptors();
// Lives as long as the call. Null: its server lacks those interceptors.
std::shared_ptr<Witness>* WitnessSeatOf(const grpc::ServerContextBase* call);

}  // namespace holdfast::server
