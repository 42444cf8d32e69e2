#include "server/members/version_raiser.h"

#include <algorithm>
#include <utility>

#include "holdfast/auth.pb.h"
#include "server/apply/cluster_version.h"
#include "server/apply/state_machine.h"
#include "server/peers/peers.h"

namespace holdfast::server {
namespace {

constexpr absl::Duration kLeadershipPoll = absl::Milliseconds(200);
// The time for the members' replies, and the pause before they are asked again.
constexpr absl::Duration kVersionQuestionTime = absl::Seconds(1);

}  // namespace

command::v1::Command RaiseVersionCommand(uint32_t version) {
  auth::v1::Change raise;
  raise.set_kind(auth::v1::Change::RAISE_LEVEL);
  raise.set_level(version);
  command::v1::Command command;
  command.set_auth(raise.SerializeAsString());
  command.set_by_member(true);
  return command;
}

VersionRaiser::VersionRaiser(MemberContext member) : member_(std::move(member)) { timer_.Wake(); }

void VersionRaiser::Stop() {
  waits_.Stop();
  timer_.Stop();
}

bool VersionRaiser::AllSupportNewest() {
  using Replies = Peers::Replies<raft::v1::MembersReply>;
  raft::v1::MembersRequest request;
  request.set_level(kNewestClusterVersion);
  const auto replies = waits_.Await<absl::StatusOr<Replies>>(
      [&](auto done) { member_.peers->AskAll(kAskMembers, request, kVersionQuestionTime, done); });
  // A member may have been added in the meantime.
  return replies.ok() && std::ranges::all_of(member_.peers->Others(), [&](NodeId other) {
           const auto reply = replies->find(other);
           return reply != replies->end() && reply->second.ok() &&
                  reply->second->level() >= kNewestClusterVersion;
         });
}

absl::Duration VersionRaiser::Step() {
  const uint32_t version = member_.machine->level();
  if (version >= kNewestClusterVersion) return base::Timer::kUntilWoken;
  if (version < kOldestPeerVersion || member_.node->status().role != raft::Role::kLeader)
    return kLeadershipPoll;
  if (AllSupportNewest())
    waits_.Propose(*member_.pipeline, RaiseVersionCommand(kNewestClusterVersion)).IgnoreError();
  return kVersionQuestionTime;
}

}  // namespace holdfast::server
