#include "server/members/format_raiser.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "server/apply/level.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

FormatRaiser::FormatRaiser(const MemberIds& ids, const raft::RaftNode* node,
                           const KvStateMachine* machine, RequestPipeline* pipeline,
                           Messenger* messenger)
    : node_(node),
      machine_(machine),
      pipeline_(pipeline),
      check_(ids, node, machine, pipeline, messenger),
      thread_([this] { Run(); }) {}

void FormatRaiser::Stop() {
  {
    const std::lock_guard lock(state_->mutex);
    state_->stopping = true;
  }
  state_->changed.notify_all();
  if (thread_.joinable()) thread_.join();
  check_.Stop();
}

bool FormatRaiser::Pause(absl::Duration duration) {
  std::unique_lock lock(state_->mutex);
  return !state_->changed.wait_for(lock, absl::ToChronoMilliseconds(duration),
                                   [this] { return state_->stopping; });
}

std::function<void(absl::Status)> FormatRaiser::Answer() const {
  return [state = state_](absl::Status status) {
    const std::lock_guard lock(state->mutex);
    state->answer = std::move(status);
    state->changed.notify_all();
  };
}

absl::Status FormatRaiser::AwaitAnswer() {
  std::unique_lock lock(state_->mutex);
  state_->changed.wait(lock, [this] { return state_->stopping || state_->answer.has_value(); });
  return std::exchange(state_->answer, std::nullopt).value_or(ErrStopped());
}

absl::Status FormatRaiser::Raise() {
  check_.Check(kSegmentsLevel, Consent::kAll, Answer());
  if (absl::Status agreed = AwaitAnswer(); !agreed.ok()) return agreed;
  // The check's read may have brought an earlier leader's command.
  if (machine_->has_segments()) return absl::OkStatus();
  command::v1::Command command;
  command.mutable_use_segments();
  pipeline_->Propose(std::move(command),
                     [answer = Answer()](const ApplyResult& result) { answer(result.status); });
  return AwaitAnswer();
}

void FormatRaiser::Run() {
  absl::Duration pause = kPauseMin;
  absl::Status told;
  while (!machine_->has_segments()) {
    if (node_->status().role == raft::Role::kLeader) {
      const absl::Status status = Raise();
      if (absl::IsFailedPrecondition(status) && std::exchange(told, status) != status) {
        LOG_INFO("{}", base::Message(status));
      }
      pause = std::min(2 * pause, kPauseMax);
    } else {
      pause = kPauseMin;
    }
    if (!Pause(pause)) return;
  }
}

}  // namespace holdfast::server
