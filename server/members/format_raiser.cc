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
      check_(ids, node, machine, pipeline, messenger, kProgramLevel) {
  errand_.Start([this] { Run(); });
}

void FormatRaiser::Stop() {
  errand_.Stop();
  check_.Stop();
}

absl::Status FormatRaiser::Raise() {
  absl::Status agreed = errand_.Await([this](Errand::Answer answer) {
    check_.Check(kSegmentsLevel, Consent::kAll, std::move(answer));
  });
  if (!agreed.ok()) return agreed;
  // The check's read may have brought an earlier leader's command.
  if (machine_->has_segments()) return absl::OkStatus();
  command::v1::Command command;
  command.mutable_use_segments();
  return errand_.Propose(*pipeline_, std::move(command));
}

void FormatRaiser::Run() {
  absl::Duration pause = kPauseMin;
  absl::Status told;
  while (!machine_->has_segments()) {
    if (node_->status().role == raft::Role::kLeader) {
      const absl::Status status = Raise();
      if (!status.ok() && status != ErrStopped() && std::exchange(told, status) != status) {
        const bool refused = absl::IsFailedPrecondition(status);
        LOG_INFO("{}{}",
                 refused ? "" : "the store keeps format 2 for now: ", base::Message(status));
      }
      pause = std::min(2 * pause, kPauseMax);
    } else {
      pause = kPauseMin;
    }
    if (!errand_.Pause(pause)) return;
  }
}

}  // namespace holdfast::server
