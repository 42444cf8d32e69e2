// Implements gRPC's health protocol (grpc.health.v1) as etcd does: it reports SERVING until the
// port stops. It says nothing about the health of the member, which /health and /readyz report.
//
// It is thread-safe.
#pragma once

#include <cstdint>
#include <mutex>
#include <unordered_set>

#include "etcd/health.pb.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class GrpcHealth final : public RpcService {
 public:
  // Unless `member_id` is 0, the response to Check has it as a trailer.
  explicit GrpcHealth(uint64_t member_id = 0);
  // Reports NOT_SERVING from here on. Open watches are sent that status and then finished. It is
  // idempotent.
  void Stop();

 private:
  using Request = grpc::health::v1::HealthCheckRequest;
  using Response = grpc::health::v1::HealthCheckResponse;
  class Watcher;

  UnaryReactor* Check(CallContext* context, const Request* request, Response* response);
  WriteReactor<Response>* Watch(CallContext* context, const Request* request);

  const uint64_t member_id_;
  std::mutex mutex_;
  bool stopped_ = false;
  // Watchers that have sent their first response. The code that removes one must finish it.
  std::unordered_set<Watcher*> waiting_;
};

}  // namespace holdfast::server
