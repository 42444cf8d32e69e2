// gRPC's health protocol (grpc.health.v1), as etcd answers it: the port serves, until it stops.
// Whether the member is well is told by /health and /readyz. Threads: all.
#pragma once

#include <mutex>
#include <unordered_set>

#include "etcd/health.pb.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class GrpcHealth final : public RpcService {
 public:
  GrpcHealth();
  // NOT_SERVING from now on; watchers hear it, and are ended. Idempotent.
  void Stop();

 private:
  using Request = grpc::health::v1::HealthCheckRequest;
  using Response = grpc::health::v1::HealthCheckResponse;
  class Watcher;

  UnaryReactor* Check(CallContext* context, const Request* request, Response* response);
  WriteReactor<Response>* Watch(CallContext* context, const Request* request);

  std::mutex mutex_;
  bool stopped_ = false;
  std::unordered_set<Watcher*> waiting_;  // have their first answer; who takes one out ends it
};

}  // namespace holdfast::server
