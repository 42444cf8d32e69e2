#include "server/members/publisher.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/strings.h"

namespace holdfast::server {

Publisher::Publisher(const MemberIds& ids, raft::RaftNode* node, KvStateMachine* machine,
                     RequestPipeline* pipeline, MemberAttributes attributes,
                     std::vector<command::v1::Command> birth)
    : ids_(ids),
      node_(node),
      machine_(machine),
      pipeline_(pipeline),
      attributes_(std::move(attributes)),
      birth_(std::move(birth)) {
  errand_.Start([this] { Run(); });
}

bool Publisher::IsPublished() const {
  const std::optional<MemberAttributes> known = machine_->member(ids_.self.value);
  return known.has_value() && known->name == attributes_.name &&
         known->client_urls == attributes_.client_urls && known->disk_id == attributes_.disk_id;
}

void Publisher::Run() {
  absl::Duration backoff = kBackoffMin;
  bool announced = false;
  size_t births_done = 0;
  for (absl::Duration pause; errand_.Pause(pause);) {
    const raft::NodeStatus status = node_->status();
    const bool published = IsPublished();
    const bool born = births_done == birth_.size() || machine_->incarnation() != 0;
    if (published && !std::exchange(announced, true)) {
      LOG_INFO("published {{Name:{} ClientURLs:[{}]}} to cluster {:x}", attributes_.name,
               fmt::join(attributes_.client_urls, " "), ids_.cluster_id);
    }
    if (published && born) return;

    command::v1::Command command;
    const bool gives_birth = !born && status.role == raft::Role::kLeader;
    if (gives_birth) {
      command = birth_[births_done];
    } else if (!published && status.leader) {
      auto* attributes = command.mutable_member_attributes();
      attributes->set_id(ids_.self.value);
      attributes->set_name(attributes_.name);
      attributes->mutable_client_urls()->Assign(attributes_.client_urls.begin(),
                                                attributes_.client_urls.end());
      attributes->set_disk_id(attributes_.disk_id);
    } else {
      pause = kPollInterval;  // for a leader, or for the leader's word
      continue;
    }
    if (const absl::Status answer = errand_.Propose(*pipeline_, std::move(command)); answer.ok()) {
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
