#include "server/request/background_task.h"

namespace holdfast::server {

void BackgroundTask::Stop() {
  {
    const std::lock_guard lock(state_->mutex);
    state_->stopping = true;
    state_->changed.SignalAll();
  }
  thread_.Join();
}

bool BackgroundTask::Pause(absl::Duration duration) {
  std::unique_lock lock(state_->mutex);
  return !state_->changed.WaitFor(&lock, duration, [this] { return state_->stopping; });
}

absl::Status BackgroundTask::CatchUp(RequestPipeline& pipeline) {
  return Await([&](auto done) { pipeline.LinearizableRead(done); });
}

absl::Status BackgroundTask::Propose(RequestPipeline& pipeline, command::v1::Command command) {
  return Await([&](auto done) {
    pipeline.Propose(std::move(command),
                     [done](const ApplyResult& result) { done(result.status); });
  });
}

}  // namespace holdfast::server
