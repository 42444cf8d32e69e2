#include "agent/serve/call.h"

#include <utility>

#include "base/check.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::agent {
namespace {

using Reactor = server::BidiReactor<grpc::ByteBuffer, grpc::ByteBuffer>;

}  // namespace

std::shared_ptr<Call> Call::Make(server::CallContext* context, std::string path,
                                 const ListenerConfig* listener) {
  std::shared_ptr<Call> call(new Call(context, std::move(path), listener));
  call->self_ = call;
  return call;
}

void Call::Read(OnRead then) {
  const std::lock_guard lock(mutex_);
  if (finished_) return;
  on_read_ = std::move(then);
  StartRead(&incoming_);
}

void Call::ReadRequest(const std::shared_ptr<Call>& call,
                       absl::AnyInvocable<void(const grpc::ByteBuffer&) &&> then) {
  call->Read([call, then = std::move(then)](const grpc::ByteBuffer* request) mutable {
    if (request == nullptr) {
      return call->Reject(absl::InternalError("grpc: the request ends before its message does"));
    }
    call->Read([call, request = *request, then = std::move(then)](const auto* more) mutable {
      if (more != nullptr) {
        return call->Reject(
            absl::InternalError("grpc: the request goes on behind its one message"));
      }
      if (call->cancelled()) return call->Finish(grpc::Status::CANCELLED);
      std::move(then)(request);
    });
  });
}

void Call::Write(const grpc::ByteBuffer& message, absl::AnyInvocable<void(bool) &&> then) {
  const std::lock_guard lock(mutex_);
  if (finished_) return;
  on_written_ = std::move(then);
  outgoing_ = message;
  StartWrite(&outgoing_);
}

bool Call::BeginFinish(const Metadata& trailers) {
  if (std::exchange(finished_, true)) return false;
  for (const auto& [key, value] : trailers) context_.AddTrailingMetadata(key, value);
  return true;
}

void Call::Finish(const grpc::Status& status, const Metadata& trailers) {
  const std::lock_guard lock(mutex_);
  if (!BeginFinish(trailers)) return;
  const grpc::Status result =
      is_of_plain_client_ ? StatusForPlainClient(path_, is_read_only_, status) : status;
  if (on_written_ == nullptr) return Reactor::Finish(result);
  after_write_ = result;
}

void Call::Respond(const grpc::ByteBuffer& message, const Metadata& trailers) {
  const std::lock_guard lock(mutex_);
  CHECK(on_written_ == nullptr);
  if (!BeginFinish(trailers)) return;
  outgoing_ = message;
  StartWriteAndFinish(&outgoing_, grpc::Status::OK);
}

void Call::Reject(const absl::Status& why, const Metadata& trailers) {
  Finish(server::ToGrpc(why), trailers);
}

void Call::SetCancelCallback(absl::AnyInvocable<void() &&> then) {
  std::unique_lock lock(mutex_);
  if (finished_) return;
  if (!cancelled_) return on_cancelled_.swap(then);
  lock.unlock();
  std::move(then)();
}

bool Call::cancelled() const {
  const std::lock_guard lock(mutex_);
  return cancelled_;
}

void Call::OnReadDone(bool ok) {
  std::unique_lock lock(mutex_);
  OnRead then = std::exchange(on_read_, nullptr);
  const bool finished = finished_;
  grpc::ByteBuffer message;
  message.Swap(&incoming_);
  lock.unlock();
  if (!finished) std::move(then)(ok ? &message : nullptr);
}

void Call::OnWriteDone(bool ok) {
  std::unique_lock lock(mutex_);
  auto then = std::exchange(on_written_, nullptr);
  outgoing_.Clear();
  if (after_write_.has_value()) Reactor::Finish(*after_write_);
  const bool finished = finished_;
  lock.unlock();
  if (!finished) std::move(then)(ok);
}

void Call::OnCancel() {
  std::unique_lock lock(mutex_);
  cancelled_ = true;
  auto then = std::exchange(on_cancelled_, nullptr);
  lock.unlock();
  if (then != nullptr) std::move(then)();
}

void Call::OnDone() {
  const std::shared_ptr<Call> self = std::move(self_);
  absl::AnyInvocable<void() &&> unused;  // It may own this call, so destroy it after unlocking.
  const std::lock_guard lock(mutex_);
  unused.swap(on_cancelled_);
}

}  // namespace holdfast::agent
