#include "replication/disk_pressure.h"

#include <algorithm>

#include "base/log.h"

namespace holdfast::raft {

void DiskPressure::SetDiskState(const DiskState& disk) {
  // Even the fullest disk takes a few entries, because deletions are the way out.
  constexpr uint64_t kEntryBytesMin = uint64_t{64} << 10;
  disk_ = disk;
  if (admitted_bytes_ > 0)
    unapplied_.emplace_back(core_.log().last(), std::exchange(admitted_bytes_, 0));
  while (!unapplied_.empty() &&
         std::min(unapplied_.front().first, core_.commit()) <= core_.applied())
    unapplied_.pop_front();
  for (const auto& [last, bytes] : unapplied_)
    disk_.entry_bytes -= std::min(disk_.entry_bytes, bytes);
  disk_.entry_bytes = std::max(disk_.entry_bytes, kEntryBytesMin);
}

void DiskPressure::Tick() {
  if (++ticks_ % core_.options().heartbeat_ticks != 0) return;
  std::erase_if(peers_,
                [this](const auto& peer) { return core_.membership().Removed(peer.first); });
  if (core_.role() == Role::kLeader) {
    is_dispensable_ = HasQuorumWithout(core_.id());
    if (disk_.wants_pause && is_dispensable_ && ticks_ >= next_transfer_tick_) TransferLeadership();
    return;
  }
  // During an election, the last leader's word stands. A leader of an earlier release calls nobody
  // dispensable.
  const auto leader = peers_.find(core_.leader());
  if (leader == peers_.end()) {
    if (core_.leader()) is_dispensable_ = is_replaceable_ = false;
  } else if (!leader->second.report.knows_no_quorum) {
    is_dispensable_ = leader->second.report.recipient_is_dispensable;
    is_replaceable_ = leader->second.report.recipient_is_replaceable;
  }
}

bool DiskPressure::CanTakeEntries(NodeId peer, const Progress& progress, bool with_space) const {
  const auto known = peers_.find(peer);
  return known != peers_.end() && !(with_space && known->second.report.disk_is_low) &&
         progress.silent_ticks < core_.options().election_ticks &&
         progress.state != ProgressState::kSnapshot;
}

bool DiskPressure::HasQuorumWithout(NodeId member, bool with_space) const {
  if (!core_.membership().IsVoter(member)) return true;
  std::map<NodeId, bool> able = {{core_.id(), !(with_space && disk_.is_low)}};
  for (const auto& [peer, progress] : core_.progress())
    able[peer] = CanTakeEntries(peer, progress, with_space);
  able[member] = false;
  return CountVotes(core_.membership(), able) == VoteOutcome::kWon;
}

void DiskPressure::TransferLeadership() {
  std::pair<Index, NodeId> best;
  for (const auto& [peer, progress] : core_.progress()) {
    if (core_.membership().IsVoter(peer) && CanTakeEntries(peer, progress))
      best = std::max(best, {progress.match_index, peer});
  }
  if (!core_.TransferLeadership(best.second).ok()) return;
  next_transfer_tick_ = ticks_ + kBetweenTransfers * core_.options().election_ticks;
  LOG_INFO("moving leadership to member {:x}, which has more disk space", best.second.value);
}

void DiskPressure::FillReport(NodeId recipient, Report* report) const {
  report->disk_is_low = disk_.is_low;
  report->is_paused = is_paused();
  report->knows_no_quorum = core_.role() != Role::kLeader;
  if (report->knows_no_quorum) return;
  report->recipient_is_dispensable = HasQuorumWithout(recipient);
  report->recipient_is_replaceable = HasQuorumWithout(recipient, /*with_space=*/false);
}

void DiskPressure::OnReport(NodeId sender, const Report& report) { peers_[sender].report = report; }

bool DiskPressure::Admit(Message* append) {
  // A response even to an empty message would make the leader send all entries again.
  if (is_paused() || disk_.entry_bytes == 0) return false;
  if (disk_.entry_bytes == DiskState().entry_bytes) return true;
  for (size_t i = 0; i < append->entries.size(); ++i) {
    const uint64_t bytes = append->entries[i]->bytes();
    if (admitted_bytes_ + bytes > disk_.entry_bytes) {
      disk_.entry_bytes = 0;
      append->entries.resize(i);
      return i > 0;
    }
    admitted_bytes_ += bytes;
  }
  return true;
}

bool DiskPressure::TakeSnapshotOffer(NodeId peer) {
  if (!IsPaused(peer)) return true;
  uint64_t& next = peers_[peer].next_offer_tick;
  if (ticks_ < next) return false;
  next = ticks_ + kBetweenSnapshotOffers * core_.options().election_ticks;
  return true;
}

}  // namespace holdfast::raft
