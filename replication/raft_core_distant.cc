// Lets a distant follower commit and read after one round trip to the leader. Freshness T1 to T5
// have the rules and the proof.
#include <algorithm>
#include <utility>

#include "replication/raft_core.h"

namespace holdfast::raft {

void RaftCore::SetDistant(std::set<NodeId> peers) {
  distant_ = std::move(peers);
  std::map<NodeId, bool> near;
  near[options_.id] = true;
  for (const auto& [peer, p] : progress_) {
    near[peer] = !distant_.contains(peer) && p.silent_ticks < options_.election_ticks;
  }
  majority_is_distant_ = !distant_.empty() && CountVotes(membership_, near) != VoteOutcome::kWon;
}

// Only a settled membership is certain to be in force for every uncommitted entry.
bool RaftCore::FormsMajorityWith(NodeId peer) const {
  const std::set<NodeId>& voters = membership_.voters;
  return membership_settled() && voters.size() <= 3 && voters.contains(options_.id) &&
         voters.contains(peer) && peer != options_.id;
}

// Freshness T3: a follower may have committed any index that the leader has announced.
Index RaftCore::read_index() const { return std::max(commit_, announced_); }

// Freshness T1: announces the leader's durable index. The announcement is sent after the entries
// that it covers.
void RaftCore::AnnounceDurable() {
  for (const NodeId peer : distant_) {
    if (!FormsMajorityWith(peer)) continue;
    Progress& p = progress_.at(peer);
    const Index index = std::min(log_.durable(), p.next_index - 1);
    if (p.state != ProgressState::kReplicate || index <= std::max(commit_, p.announced) ||
        p.inflight_bytes > options_.max_announced_bytes) {
      continue;
    }
    announced_ = std::max(announced_, index);
    Message m = Make(MessageType::kHeartbeat, peer);
    m.match_index = p.announced = index;
    Send(std::move(m));
  }
}

// Freshness T2. An entry of the current term can only have come from its leader, so the two logs
// match up to there. As at the leader, older entries commit only together with such an entry (C5).
void RaftCore::CommitWithLeader() {
  const Index on_both = std::min(announced_, log_.durable());
  if (on_both <= commit_ || log_.TermAt(on_both) != hard_state_.term) return;
  follower_commits_ += on_both.value - commit_.value;
  AdvanceCommit(on_both);
}

}  // namespace holdfast::raft
