#include "server/request/background_task.h"

namespace holdfast::server {

void Errand::Stop() {
  {
    const std::lock_guard lock(state_->mutex);
    state_->stopping = true;
    state_->changed.SignalAll();
  }
  thread_.Join();
}

bool Errand::Pause(absl::Duration duration) {
  std::unique_lock lock(state_->mutex);
  return !state_->changed.WaitFor(&lock, duration, [this] { return state_->stopping; });
}

absl::Status Errand::CatchUp(RequestPipeline& pipeline) {
  return Await([&](auto answer) { pipeline.LinearizableRead(answer); });
}

absl::Status Errand::Propose(RequestPipeline& pipeline, command::v1::Command command) {
  return Await([&](auto answer) {
    pipeline.Propose(std::move(command),
                     [answer](const ApplyResult& result) { answer(result.status); });
  });
}

}  // namespace holdfast::server
