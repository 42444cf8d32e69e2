#include "server/members/publisher.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "protocol/store_order.h"
#include "server/members/first_revision.h"

namespace holdfast::server {

Publisher::Publisher(const MemberContext& member, MemberAttributes attributes,
                     std::vector<command::v1::Command> birth, std::string data_dir)
    : member_(member),
      attributes_(std::move(attributes)),
      birth_(std::move(birth)),
      data_dir_(std::move(data_dir)) {
  errand_.Start(member_.runtime, [this] { Run(); });
}

bool Publisher::IsPublished() const {
  const std::optional<MemberAttributes> known = member_.machine->member(member_.ids.self.value);
  return known.has_value() && known->name == attributes_.name &&
         known->client_urls == attributes_.client_urls && known->disk_id == attributes_.disk_id;
}

absl::Status Publisher::RaiseRevision() {
  // An earlier leader may have raised it already.
  absl::Status status = errand_.CatchUp(*member_.pipeline);
  if (member_.machine->incarnation() != 0 || IsFirstRevisionRaised(*member_.machine))
    return absl::OkStatus();
  const int64_t revision =
      protocol::RevisionOfTime(absl::ToUnixMillis(member_.runtime->WallTime()));
  if (status.ok() && revision <= member_.machine->applied_state().revision) {
    LOG_WARN(
        "another restore may have used the same revisions, so restart etcd clients: the revision "
        "is ahead of this member's clock");
    return absl::OkStatus();
  }
  if (auto record = FirstRevisionCommand(data_dir_, revision); status.ok() && record.has_value())
    status = errand_.Propose(*member_.pipeline, *std::move(record));
  if (!status.ok()) return status;
  LOG_INFO("raising the revision of the restored store to {}", revision);
  command::v1::Command command;
  command.set_by_member(true);
  command.mutable_raise_revision()->set_revision(revision);
  return errand_.Propose(*member_.pipeline, std::move(command));
}

void Publisher::Run() {
  absl::Duration backoff = kBackoffMin;
  bool announced = false;
  size_t births_done = 0;
  for (absl::Duration pause; errand_.Pause(pause);) {
    const raft::NodeStatus status = member_.node->status();
    const bool published = IsPublished();
    const bool born = births_done == birth_.size() || member_.machine->incarnation() != 0;
    if (published && !std::exchange(announced, true)) {
      LOG_INFO("published {{Name:{} ClientURLs:[{}]}} to cluster {:x}", attributes_.name,
               fmt::join(attributes_.client_urls, " "), member_.ids.cluster_id);
    }
    if (published && born) return;

    command::v1::Command command;
    const bool gives_birth = !born && status.role == raft::Role::kLeader;
    if (gives_birth) {
      command = birth_[births_done];
    } else if (!published && status.leader) {
      auto* attributes = command.mutable_member_attributes();
      attributes->set_id(member_.ids.self.value);
      attributes->set_name(attributes_.name);
      attributes->mutable_client_urls()->Assign(attributes_.client_urls.begin(),
                                                attributes_.client_urls.end());
      attributes->set_disk_id(attributes_.disk_id);
    } else {
      pause = kPollInterval;  // for a leader, or for the leader's word
      continue;
    }
    if (const absl::Status answer = command.has_raise_revision()
                                        ? RaiseRevision()
                                        : errand_.Propose(*member_.pipeline, std::move(command));
        answer.ok()) {
      if (gives_birth) ++births_done;
      pause = absl::ZeroDuration();
      backoff = kBackoffMin;
    } else {
      LOG_DEBUG("this member's attributes are not yet published: {}", base::Message(answer));
      pause = backoff;
      backoff = std::min(2 * backoff, kBackoffMax);
    }
  }
}

}  // namespace holdfast::server
