#include "server/features/format_raiser.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "server/apply/state_machine.h"
#include "server/features/features.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

absl::Duration FormatRaiser::Try() {
  if (member_.machine->has_segments()) return base::Timer::kUntilWoken;
  if (member_.node->status().role != raft::Role::kLeader) return pause_ = kPauseMin;
  command::v1::Command use_segments;
  use_segments.set_by_member(true);
  use_segments.mutable_use_segments();
  // A key with an expiry may have been written first. That raises the cluster version, but does not
  // switch the history to segment files.
  const absl::Status status =
      member_.features->IsEnabled(kSegments)
          ? waits_.Propose(*member_.pipeline, use_segments)
          : waits_.Await([this](auto answer) { member_.features->Require(kSegments, answer); });
  if (!status.ok() && status != ErrStopped() && std::exchange(logged_, status) != status) {
    const bool refused = absl::IsFailedPrecondition(status);
    LOG_INFO("{}{}", refused ? "" : "the store keeps format 2 for now: ", base::Message(status));
  }
  return pause_ = std::min(2 * pause_, kPauseMax);
}

}  // namespace holdfast::server
