#include "server/maintenance/space_alarm.h"

#include <unistd.h>

#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "server/apply/state_machine.h"
#include "server/config/data_dir.h"
#include "server/request/request_pipeline.h"

namespace holdfast::server {
namespace {

constexpr char kDiskAlarmFile[] = "disk-alarm";

std::string DiskAlarmPath(const std::string& data_dir) { return data_dir + "/" + kDiskAlarmFile; }

}  // namespace

SpaceAlarm::SpaceAlarm(MemberContext member, std::string data_dir)
    : member_(std::move(member)),
      data_dir_(std::move(data_dir)),
      is_for_disk_(access(DiskAlarmPath(data_dir_).c_str(), F_OK) == 0) {}

void SpaceAlarm::Raise(Cause cause) {
  const std::lock_guard lock(mutex_);
  const bool may_propose = MayPropose();
  const bool was_due = proposal_->is_due;
  const bool is_active =
      member_.machine->alarms().alarms().contains({member_.ids.self.value, AlarmType::kNoSpace});
  if (cause == Cause::kQuota || (!is_active && !was_due)) SetForDisk(cause == Cause::kDisk);
  proposal_->is_due = !is_active;
  if (!is_active && may_propose) Propose(member_.ids.self, /*active=*/true, proposal_);
}

void SpaceAlarm::WithdrawIfForDisk() {
  const std::lock_guard lock(mutex_);
  if (!is_for_disk_) return;
  proposal_->is_due = false;
  // Also if the alarm does not show here: this member may be behind.
  if (MayPropose() && is_for_disk_) Propose(member_.ids.self, /*active=*/false, proposal_);
}

void SpaceAlarm::ClearAbandoned() {
  const std::lock_guard lock(mutex_);
  for (const NodeId member : member_.node->TakeAbandonedAlarms()) {
    LOG_INFO("clearing the alarm for the disk of member {:x}, which is down or has paused",
             member.value);
    abandoned_[member] = std::make_shared<Proposal>();
  }
  // A proposal that is kept for later could clear an alarm that has another cause by then.
  const AlarmSet active = member_.machine->alarms();
  const raft::NodeStatus status = member_.node->status();
  std::erase_if(abandoned_, [&](const auto& one) {
    const Stage stage = one.second->stage;
    return stage == Stage::kWithdrawn ||
           (stage == Stage::kFailed &&
            !active.alarms().contains({one.first.value, AlarmType::kNoSpace}));
  });
  // If this is committed, the quorum does not need that member.
  for (const auto& [member, proposal] : abandoned_) {
    if (proposal->stage != Stage::kInFlight && status.leader && !status.is_paused)
      Propose(member, /*active=*/false, proposal);
  }
}

bool SpaceAlarm::MayPropose() {
  if (proposal_->stage == Stage::kInFlight) return false;
  const Stage ended = proposal_->stage.exchange(Stage::kIdle);
  if (ended == Stage::kFailed) retry_at_ = member_.runtime->Now() + kRetry;
  if (ended == Stage::kWithdrawn && !proposal_->is_due) {
    LOG_INFO("cleared the alarm NOSPACE that this member had raised for its disk");
    SetForDisk(false);
  }
  const raft::NodeStatus status = member_.node->status();
  return member_.runtime->Now() >= retry_at_ && status.leader && !status.is_paused;
}

void SpaceAlarm::Propose(NodeId member, bool active,
                         const std::shared_ptr<Proposal>& proposal) const {
  using command::v1::Alarm;
  command::v1::Command command;
  command.set_by_member(true);
  command.mutable_alarm()->set_action(active ? Alarm::ACTIVATE : Alarm::DEACTIVATE);
  command.mutable_alarm()->set_member_id(member.value);
  command.mutable_alarm()->set_type(static_cast<uint32_t>(AlarmType::kNoSpace));
  proposal->stage = Stage::kInFlight;
  member_.pipeline->Propose(std::move(command), [proposal, active](const ApplyResult& result) {
    if (result.status.ok() && active) proposal->is_due = false;
    proposal->stage = !result.status.ok() ? Stage::kFailed
                      : active            ? Stage::kIdle
                                          : Stage::kWithdrawn;
  });
}

void SpaceAlarm::SetForDisk(bool is_for_disk) {
  if (is_for_disk_.exchange(is_for_disk) == is_for_disk) return;
  if (!is_for_disk) unlink(DiskAlarmPath(data_dir_).c_str());
  const absl::Status status = is_for_disk ? DataDir::WriteFile(data_dir_, kDiskAlarmFile, "")
                                          : DataDir::SyncDirectory(data_dir_);
  if (!status.ok())
    LOG_WARN("cannot record the cause of the alarm NOSPACE: {}", base::Message(status));
}

}  // namespace holdfast::server
