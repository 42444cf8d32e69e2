#include "server/members/version_gate.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/strings.h"
#include "server/apply/cluster_version.h"
#include "server/apply/staging_records.h"
#include "server/apply/state_machine.h"
#include "server/members/version_raiser.h"
#include "server/rights/auth_tables.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

bool ChangesRules(const std::vector<command::v1::Command>& commands) {
  return std::ranges::any_of(commands, [](const command::v1::Command& command) {
    return command.staging() != command::v1::NOT_STAGING;
  });
}

}  // namespace

bool VersionGate::IsNeeded(const KvStateMachine& machine) {
  return machine.level() < kOldestPeerVersion || !machine.has_attributes();
}

VersionGate::VersionGate(MemberContext member) : CallGate(std::move(member)) { Wake(); }

bool VersionGate::Holds(const Call& call) const {
  return call.is_write() && (!is_held_back_ || ChangesRules(call.commands));
}

absl::Status VersionGate::CheckReservedKeys() const {
  const KvStateMachine::Pinned state = member().machine->Pin();
  if (VersionRules::Of(state.auth->state.level()).reserves_staging_keys) return absl::OkStatus();
  return CheckNoForeignKeys(*state.view);
}

absl::Status VersionGate::Raise() {
  const KvStateMachine& machine = *member().machine;
  RequestPipeline& pipeline = *member().pipeline;
  // A member that replays its log would decide by a state that is long past.
  if (IsNeeded(machine)) {
    if (absl::Status status = waits().CatchUp(pipeline); !status.ok()) return status;
  }
  if (!machine.has_attributes()) {
    command::v1::Command command;
    command.mutable_use_attributes();
    if (absl::Status status = waits().Propose(pipeline, std::move(command)); !status.ok())
      return status;
  }
  absl::Status reserved_keys = CheckReservedKeys();
  if (!reserved_keys.ok() && reserved_keys_.ok()) {
    LOG_WARN("the cluster version stays below {}: {}", kOldestPeerVersion,
             base::Message(reserved_keys));
  }
  reserved_keys_ = std::move(reserved_keys);
  const uint32_t version = reserved_keys_.ok() ? kOldestPeerVersion : kVersionWithoutReservedKeys;
  if (machine.level() >= version) return absl::OkStatus();
  return waits().Propose(pipeline, RaiseVersionCommand(version));
}

absl::Duration VersionGate::Step() {
  // A call that arrives during an attempt waits for the next, so that it gets its whole timeout.
  std::vector<Call> calls = TakeWaiting();
  if (calls.empty() && IsNeeded(*member().machine) && !member().node->status().leader)
    return kLeaderPoll;
  // The error of the attempt may say that its outcome is unknown. That of the calls is not.
  const bool is_raised = Raise().ok();
  for (Call& call : calls) {
    if (!is_raised) {
      call.Resume(ErrNoLeader());
    } else {
      call.Resume(ChangesRules(call.commands) ? reserved_keys_ : absl::OkStatus());
    }
  }
  if (!IsNeeded(*member().machine)) {
    OpenIfNoneWaits();
    return base::Timer::kUntilWoken;
  }
  if (is_raised) IfNoneWaits([this] { is_held_back_ = true; });
  return kRetryPause;
}

}  // namespace holdfast::server
