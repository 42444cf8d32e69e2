#include "wire/grpc/reactor.h"

namespace holdfast::server {

template <class Defer>
ServerReactor::Operations* ServerReactor::BoundOr(const Defer& defer) {
  if (Operations* const bound = operations_.load(std::memory_order_acquire)) return bound;
  const std::lock_guard lock(mutex_);
  Operations* const bound = operations_.load(std::memory_order_relaxed);
  if (bound == nullptr) defer();
  return bound;
}

void ServerReactor::StartSendInitialMetadata() {
  if (Operations* const call = BoundOr([&] { backlog_.send_head = true; })) call->SendHead();
}

void ServerReactor::ReadInto(void* request) {
  if (Operations* const call = BoundOr([&] { backlog_.read = request; })) call->Read(request);
}

void ServerReactor::WriteFrom(const void* response) {
  if (Operations* const call = BoundOr([&] { backlog_.write = response; })) call->Write(response);
}

void ServerReactor::FinishWith(const void* last_response, grpc::Status status) {
  Operations* const call = BoundOr([&] {
    backlog_.last_response = last_response;
    backlog_.status = status;
  });
  if (call != nullptr) call->Finish(last_response, std::move(status));
}

void ServerReactor::Bind(Operations* operations) {
  const std::lock_guard lock(mutex_);
  if (backlog_.send_head) operations->SendHead();
  if (backlog_.read != nullptr) operations->Read(backlog_.read);
  if (backlog_.write != nullptr) operations->Write(backlog_.write);
  if (backlog_.status.has_value()) {
    operations->Finish(backlog_.last_response, *std::move(backlog_.status));
  }
  operations_.store(operations, std::memory_order_release);
}

}  // namespace holdfast::server
