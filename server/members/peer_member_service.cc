#include "server/members/peer_member_service.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <set>
#include <utility>

#include "base/log.h"
#include "base/log_limit.h"
#include "base/strings.h"
#include "server/apply/cluster_version.h"
#include "server/members/store_record.h"
#include "server/peers/peers.h"
#include "server/request/background_task.h"

namespace holdfast::server {

PeerMemberService::PeerMemberService(const MemberContext& member, MemberChanger* changer,
                                     const DataDir* data_dir,
                                     std::function<protocol::StoreId()> store)
    : member_(member), changer_(changer), data_dir_(data_dir), store_(std::move(store)) {
  kAskMembers.ServeOnThread(member.peers->messenger(),
                            std::bind_front(&PeerMemberService::Members, this));
  kAskChange.ServeOnThread(member.peers->messenger(),
                           std::bind_front(&PeerMemberService::ChangeMembers, this));
}

// Linearizable, if this member has a leader and hears from it: after the round, what this member
// knows is no older than this call.
bool PeerMemberService::ReadRound() const {
  if (!member_.node->status().leader) return false;
  const auto read = [this](auto answer) { member_.node->ReadIndex(kReadWaitMax, answer); };
  return BackgroundTask().Await<absl::StatusOr<Index>>(read).ok();
}

absl::Status PeerMemberService::CheckAsker(const PeerCall& call, uint32_t level) const {
  absl::Status status = CheckSupportsClusterVersion(call.identified_member(), level, data_level());
  static base::LogLimit limit(/*lines=*/1);  // it asks again and again
  if (const auto left_out = status.ok() ? std::nullopt : limit.Allow()) {
    LOG_WARN("peer call from {} refused: {}{}", call.remote(), base::Message(status),
             base::SuppressedSuffix(*left_out));
  }
  return status;
}

absl::StatusOr<raft::v1::MembersReply> PeerMemberService::Members(
    const PeerCall& call, const raft::v1::MembersRequest& request) {
  raft::v1::MembersReply reply;
  reply.set_linearizable(ReadRound());
  if (absl::Status old = CheckAsker(call, request.level()); !old.ok()) return old;
  const raft::NodeStatus status = member_.node->status();
  reply.set_cluster_id(member_.ids.cluster_id);
  reply.set_member_id(member_.ids.self.value);
  const protocol::StoreId store = store_();
  reply.set_incarnation(store.incarnation);
  if (store.known()) reply.set_store(store.ToText());
  reply.set_is_unused(!IsInUse(*member_.machine, store));
  reply.set_has_entries(status.last != Index());
  reply.set_membership(status.membership->Encode());
  reply.set_level(kNewestClusterVersion);
  reply.set_data_level(data_level());
  // The status may be a turn old, and this member may have only just joined itself.
  const Index joined_at = data_dir_ != nullptr ? data_dir_->joined_at() : Index();
  reply.set_commit(std::max({status.commit, member_.machine->applied(), joined_at}).value);
  // In this order, so that the users are at least as new as the index.
  reply.set_has_never_had_users(member_.machine->applied() >= joined_at &&
                                member_.machine->auth()->never_modified());
  std::set<NodeId> asked = {NodeId(request.about())};
  for (const NodeId id : status.membership->All()) asked.insert(id);
  for (const NodeId id : asked) {
    std::optional<MemberAttributes> attributes = member_.machine->member(id.value);
    if (!attributes) continue;
    raft::v1::PublishedMember* published = reply.add_published();
    published->set_id(id.value);
    published->set_name(std::move(attributes->name));
    published->mutable_client_urls()->Assign(attributes->client_urls.begin(),
                                             attributes->client_urls.end());
    published->set_disk_id(attributes->disk_id);
  }
  return reply;
}

raft::v1::ChangeMembersReply PeerMemberService::ChangeMembers(
    const PeerCall& call, const raft::v1::ChangeMembersRequest& request) {
  raft::v1::ChangeMembersReply reply;
  if (request.cluster_id() != member_.ids.cluster_id || request.to() != member_.ids.self.value) {
    // An answer, and no error of the call: nothing was done, and the caller can be sure of it.
    reply.set_code(static_cast<uint32_t>(absl::StatusCode::kUnavailable));
    reply.set_text(fmt::format(
        "holdfast: a membership change for member {:x} of cluster {:x} reached member "
        "{:x} of cluster {:x}; nothing was changed: check the peer URLs",
        request.to(), request.cluster_id(), member_.ids.self.value, member_.ids.cluster_id));
    reply.set_retry(true);
    return reply;
  }
  if (absl::Status old = CheckAsker(call, request.level()); !old.ok()) {
    reply.set_code(static_cast<uint32_t>(old.code()));
    reply.set_text(fmt::format("holdfast: {}", base::Message(old)));
    return reply;
  }
  if (request.kind() > static_cast<uint32_t>(raft::MemberChange::Kind::kReplace)) {
    reply.set_code(static_cast<uint32_t>(absl::StatusCode::kUnimplemented));
    reply.set_text(
        "holdfast: the leader does not know this kind of membership change: it runs "
        "another release");
    return reply;
  }
  raft::MemberChange change;
  change.kind = static_cast<raft::MemberChange::Kind>(request.kind());
  change.id = NodeId(request.id());
  change.peer_urls.assign(request.peer_urls().begin(), request.peer_urls().end());
  change.replaces = NodeId(request.replaces());
  MemberChanger::Led led = changer_->Lead(change, call.timeout());
  if (led.result.ok()) {
    reply.set_membership(led.result->Encode());
    return reply;
  }
  reply.set_code(static_cast<uint32_t>(led.result.status().code()));
  reply.set_text(std::string(base::Message(led.result.status())));
  reply.set_retry(led.retry);
  return reply;
}

}  // namespace holdfast::server
