#include "wire/etcd/grpc_health.h"

#include <fmt/format.h>

#include <utility>

#include "protocol/member_probes.h"

namespace holdfast::server {

class GrpcHealth::Watcher final : public WriteReactor<Response> {
 public:
  Watcher(GrpcHealth* health, Response::ServingStatus first) : health_(health) {
    response_.set_status(first);
    StartWrite(&response_);
  }

  void FinishNotServing() {
    response_.set_status(Response::NOT_SERVING);
    StartWriteAndFinish(&response_, grpc::Status::OK);
  }

 private:
  void OnWriteDone(bool ok) override {
    const std::lock_guard lock(health_->mutex_);
    if (!ok || cancelled_) return Finish(grpc::Status::CANCELLED);
    if (health_->stopped_) return FinishNotServing();
    health_->waiting_.insert(this);
  }
  void OnCancel() override {
    const std::lock_guard lock(health_->mutex_);
    cancelled_ = true;
    if (health_->waiting_.erase(this) > 0) Finish(grpc::Status::CANCELLED);
  }
  void OnDone() override { delete this; }

  GrpcHealth* const health_;
  Response response_;
  bool cancelled_ = false;
};

GrpcHealth::GrpcHealth(uint64_t member_id)
    : RpcService("grpc.health.v1.Health"), member_id_(member_id) {
  Serve("Check", &GrpcHealth::Check);
  Serve("Watch", &GrpcHealth::Watch);
}

void GrpcHealth::Stop() {
  const std::lock_guard lock(mutex_);
  stopped_ = true;
  for (Watcher* watcher : std::exchange(waiting_, {})) watcher->FinishNotServing();
}

UnaryReactor* GrpcHealth::Check(CallContext* context, const Request* request, Response* response) {
  const std::lock_guard lock(mutex_);
  response->set_status(stopped_ ? Response::NOT_SERVING : Response::SERVING);
  if (member_id_ != 0)
    context->AddTrailingMetadata(protocol::kMemberIdKey, fmt::format("{:x}", member_id_));
  UnaryReactor* const reactor = context->DefaultReactor();
  reactor->Finish(request->service().empty()
                      ? grpc::Status::OK
                      : grpc::Status(grpc::StatusCode::NOT_FOUND, "service name unknown"));
  return reactor;
}

WriteReactor<GrpcHealth::Response>* GrpcHealth::Watch(CallContext* /*context*/,
                                                      const Request* request) {
  const std::lock_guard lock(mutex_);
  if (!request->service().empty()) return new Watcher(this, Response::SERVICE_UNKNOWN);
  return new Watcher(this, stopped_ ? Response::NOT_SERVING : Response::SERVING);
}

}  // namespace holdfast::server
