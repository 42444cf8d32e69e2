#include "server/request/errand.h"

#include <optional>
#include <utility>

#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

void Errand::Stop() {
  {
    const std::lock_guard lock(state_->mutex);
    state_->stopping = true;
  }
  state_->changed.notify_all();
  if (thread_.joinable()) thread_.join();
}

bool Errand::Pause(absl::Duration duration) {
  std::unique_lock lock(state_->mutex);
  return !state_->changed.wait_for(lock, absl::ToChronoMilliseconds(duration),
                                   [this] { return state_->stopping; });
}

absl::Status Errand::Await(absl::FunctionRef<void(Answer answer)> ask) {
  const auto answer = std::make_shared<std::optional<absl::Status>>();
  ask([state = state_, answer](absl::Status status) {
    const std::lock_guard lock(state->mutex);
    *answer = std::move(status);
    state->changed.notify_all();
  });
  std::unique_lock lock(state_->mutex);
  state_->changed.wait(lock, [&] { return state_->stopping || answer->has_value(); });
  return answer->value_or(ErrStopped());
}

absl::Status Errand::Propose(RequestPipeline& pipeline, command::v1::Command command) {
  return Await([&](Answer answer) {
    pipeline.Propose(std::move(command), [answer = std::move(answer)](const ApplyResult& result) {
      answer(result.status);
    });
  });
}

}  // namespace holdfast::server
