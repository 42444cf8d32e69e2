#include "wire/grpc/witness.h"

#include <grpcpp/support/server_interceptor.h>
#include <grpcpp/support/status.h>

#include <mutex>

#include "absl/container/flat_hash_map.h"

namespace holdfast::server {
namespace {

struct WitnessSeats {
  static WitnessSeats& Get() {
    static auto* const seats = new WitnessSeats;
    return *seats;
  }
  std::mutex mutex;
  absl::flat_hash_map<const grpc::ServerContextBase*, std::shared_ptr<Witness>*> of_call;
};

class WitnessInterceptor final : public grpc::experimental::Interceptor {
 public:
  explicit WitnessInterceptor(const grpc::ServerContextBase* call) : call_(call) {
    const std::lock_guard lock(seats_.mutex);
    seats_.of_call[call_] = &witness_;
  }
  // gRPC may keep an interceptor beyond its context, whose address is another call's by then.
  ~WitnessInterceptor() override {
    const std::lock_guard lock(seats_.mutex);
    const auto it = seats_.of_call.find(call_);
    if (it != seats_.of_call.end() && it->second == &witness_) seats_.of_call.erase(it);
  }

  void Intercept(grpc::experimental::InterceptorBatchMethods* batch) override {
    constexpr auto kEnd = grpc::experimental::InterceptionHookPoints::PRE_SEND_STATUS;
    if (batch->QueryInterceptionHookPoint(kEnd) && witness_ != nullptr) {
      const grpc::Status status = batch->GetSendStatus();
      witness_->OnEnd({static_cast<absl::StatusCode>(status.error_code()), status.error_message()});
    }
    batch->Proceed();
  }

 private:
  WitnessSeats& seats_ = WitnessSeats::Get();
  const grpc::ServerContextBase* const call_;
  std::shared_ptr<Witness> witness_;
};

class WitnessInterceptors final : public grpc::experimental::ServerInterceptorFactoryInterface {
  grpc::experimental::Interceptor* CreateServerInterceptor(
      grpc::experimental::ServerRpcInfo* info) override {
    return new WitnessInterceptor(info->server_context());
  }
};

}  // namespace

std::unique_ptr<grpc::experimental::ServerInterceptorFactoryInterface> NewWitnessInterceptors() {
  return std::make_unique<WitnessInterceptors>();
}

std::shared_ptr<Witness>* WitnessSeatOf(const grpc::ServerContextBase* call) {
  WitnessSeats& seats = WitnessSeats::Get();
  const std::lock_guard lock(seats.mutex);
  const auto it = seats.of_call.find(call);
  return it == seats.of_call.end() ? nullptr : it->second;
}

}  // namespace holdfast::server
