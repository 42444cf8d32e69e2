#include "server/members/member_changer.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/strings.h"
#include "server/apply/cluster_version.h"
#include "server/members/member_rules.h"
#include "server/peers/peers.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using raft::MemberChange;
using Led = MemberChanger::Led;

// Above PeerMemberService::kReadWaitMax.
constexpr absl::Duration kSignOfLifeMax = absl::Milliseconds(1500);

bool BeginsWith(const absl::Status& status, std::string_view text) {
  return base::Message(status).starts_with(text);
}

// Nothing happened, says the node; to go on trying is up to the caller.
Led TryAgain(const absl::Status& why) {
  return {absl::UnavailableError(
              fmt::format("holdfast: {}; nothing was changed: try again", base::Message(why))),
          /*retry=*/true};
}

// The node's errors (raft_node.h) in etcd's words. What CheckChange has looked at is repeated here
// only as far as the membership may have changed in between.
Led ToEtcd(const absl::Status& status) {
  using raft::RaftNode;
  switch (status.code()) {
    case absl::StatusCode::kAlreadyExists:
      return {ErrMemberExist()};
    case absl::StatusCode::kInvalidArgument:
      return {ErrPeerUrlExist()};
    case absl::StatusCode::kNotFound:
      return {ErrMemberNotFound()};
    case absl::StatusCode::kResourceExhausted:
      return {ErrTooManyRequests()};
    case absl::StatusCode::kDeadlineExceeded:
      return {ErrTimeout()};
    case absl::StatusCode::kUnavailable:
      return TryAgain(status);
    default:
      break;
  }
  if (BeginsWith(status, RaftNode::kNotReadyText)) return {ErrLearnerNotReady()};
  if (BeginsWith(status, RaftNode::kNotLeaderText) ||
      BeginsWith(status, RaftNode::kChangePendingText)) {
    return TryAgain(status);
  }
  return {absl::Status(status.code(), fmt::format("holdfast: {}", base::Message(status)))};
}

Led FromWire(const raft::v1::ChangeMembersReply& reply) {
  if (reply.code() != 0) {
    return {absl::Status(static_cast<absl::StatusCode>(reply.code()), reply.text()), reply.retry()};
  }
  return {raft::Membership::Decode(reply.membership())};
}

}  // namespace

void MemberChanger::Change(MemberChange change, Done done) {
  const auto tell = std::make_shared<Done>(std::move(done));
  const absl::Status posted = changes_.Post([this, change = std::move(change), tell] {
    Result result = Run(change);
    if (result.ok()) WaitUntilShown(change);
    std::move (*tell)(std::move(result));
  });
  if (!posted.ok()) std::move (*tell)(posted);
}

void MemberChanger::Stop() {
  waits_.Stop();
  changes_.Stop();
}

MemberChanger::Result MemberChanger::Run(const MemberChange& change) {
  const absl::Duration deadline = member_.runtime->Now() + options_.timeout;
  while (true) {
    const absl::Duration left = deadline - member_.runtime->Now();
    const raft::NodeStatus status = member_.node->status();
    Led led{ErrNoLeader(), /*retry=*/true};
    if (status.leader == member_.ids.self) {
      led = Lead(change, left);
    } else if (status.leader) {
      led = Forward(status.leader, change, left);
    } else if (status.leaderless >= options_.leaderless_max) {
      return ErrNoLeader();
    }
    if (led.result.ok() || !led.retry) return std::move(led.result);
    if (member_.runtime->Now() + kRetryInterval >= deadline) return std::move(led.result);
    if (!waits_.Pause(kRetryInterval)) return ErrStopped();
  }
}

std::set<NodeId> MemberChanger::ActiveMembers() const {
  std::set<NodeId> active = {member_.ids.self};
  for (const raft::RaftNode::PeerStatus& peer : member_.node->peers()) {
    if (peer.active && !peer.is_paused) active.insert(peer.id);
  }
  return active;
}

Led MemberChanger::Lead(const MemberChange& change, absl::Duration timeout) {
  const raft::NodeStatus status = member_.node->status();
  if (status.role != raft::Role::kLeader) {
    return TryAgain(absl::UnavailableError(base::ToAbsl(raft::RaftNode::kNotLeaderText)));
  }
  if (absl::Status refusal = CheckChange(*status.membership, change, ActiveMembers());
      !refusal.ok()) {
    return {std::move(refusal)};
  }
  bool asked = false;
  Result result = waits_.Await<Result>([&](auto answer) {
    asked = true;
    member_.node->ChangeMembers(change, std::min(timeout, options_.timeout), answer);
  });
  if (result.ok() || !asked) return {std::move(result)};
  if (result.status() == ErrStopped()) return {ErrTimeout()};
  // etcd's words leave out why.
  LOG_INFO("result of a membership change: {}", base::Message(result.status()));
  return ToEtcd(result.status());
}

Led MemberChanger::Forward(NodeId leader, const MemberChange& change, absl::Duration timeout) {
  const raft::NodeStatus status = member_.node->status();
  Led led = TryAgain(absl::UnavailableError("the leader has no peer URL"));
  const auto urls = status.membership->peer_urls.find(leader);
  if (urls == status.membership->peer_urls.end()) return led;
  for (const std::string& url : urls->second) {
    led = ForwardTo(url, leader, change, timeout);
    if (led.result.ok() || !led.retry) return led;
  }
  return led;
}

Led MemberChanger::ForwardTo(const std::string& url, NodeId leader, const MemberChange& change,
                             absl::Duration timeout) {
  const auto silent = [&url] {
    return TryAgain(absl::UnavailableError(fmt::format("the leader does not respond at {}", url)));
  };
  // The link to a dead machine stands for some seconds, and a change sent there would be unknown.
  raft::v1::MembersRequest probe;
  probe.set_level(kNewestClusterVersion);
  const absl::Status alive =
      kAskMembers
          .Ask(member_.peers->messenger(), {url, leader}, probe, std::min(timeout, kSignOfLifeMax))
          ->Wait();
  if (absl::IsUnavailable(alive) || absl::IsDeadlineExceeded(alive)) return silent();
  raft::v1::ChangeMembersRequest request;
  request.set_cluster_id(member_.ids.cluster_id);
  request.set_to(leader.value);
  request.set_kind(static_cast<uint32_t>(change.kind));
  request.set_id(change.id.value);
  request.mutable_peer_urls()->Assign(change.peer_urls.begin(), change.peer_urls.end());
  request.set_replaces(change.replaces.value);
  request.set_level(kNewestClusterVersion);
  const PeerCallRef call =
      kAskChange.Ask(member_.peers->messenger(), {url, leader}, request, timeout);
  const auto reply = kAskChange.Await(call);
  if (reply.ok()) return FromWire(*reply);
  // Peers N5: without a connection nothing has left; that much is certain.
  if (!call->sent()) return silent();
  LOG_WARN("the leader at {} did not respond to a membership change: {}", url,
           base::Printable(base::Message(reply.status()), 200));
  return {absl::IsDeadlineExceeded(reply.status()) ? ErrTimeout()
                                                   : ErrTimeoutDueToConnectionLost()};
}

void MemberChanger::WaitUntilShown(const MemberChange& change) {
  constexpr absl::Duration kPoll = absl::Milliseconds(5);
  const absl::Duration deadline = member_.runtime->Now() + kShownWaitMax;
  while (!Shows(*member_.node->status().membership, change) && member_.runtime->Now() < deadline) {
    if (!waits_.Pause(kPoll)) return;
  }
}

}  // namespace holdfast::server
