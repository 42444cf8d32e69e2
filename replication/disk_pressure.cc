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
  if (core_.role() == Role::kLeader) {
    room_of_others_ = RoomWithout(core_.id());
    if (disk_.wants_pause && is_dispensable() && ticks_ >= next_transfer_tick_)
      TransferLeadership();
    return;
  }
  // During an election, the last leader's word stands.
  if (!core_.leader()) return;
  const Report& report = peers_[core_.leader()].report;
  if (report.leads) room_of_others_ = report.room_without_recipient;
}

Room DiskPressure::RoomOf(NodeId member) const {
  if (member == core_.id()) return disk_.room;
  const Progress& progress = core_.progress().at(member);
  const bool takes_entries = peers_.contains(member) &&
                             progress.silent_ticks < core_.options().election_ticks &&
                             progress.state != ProgressState::kSnapshot;
  return takes_entries ? peers_.at(member).report.room : Room::kNoQuorum;
}

Room DiskPressure::RoomWithout(NodeId member) const {
  if (!core_.membership().IsVoter(member)) return Room::kAmple;
  return static_cast<Room>(QuorumValue(core_.membership(), [&](NodeId id) {
    return static_cast<uint64_t>(id == member ? Room::kNoQuorum : RoomOf(id));
  }));
}

void DiskPressure::TransferLeadership() {
  std::pair<Index, NodeId> best;
  for (const auto& [peer, progress] : core_.progress()) {
    if (core_.membership().IsVoter(peer) && RoomOf(peer) >= room_of_others_)
      best = std::max(best, {progress.match_index, peer});
  }
  if (!core_.TransferLeadership(best.second).ok()) return;
  next_transfer_tick_ = ticks_ + kBetweenTransfers * core_.options().election_ticks;
  LOG_INFO("moving leadership to member {:x}, which has more disk space", best.second.value);
}

void DiskPressure::FillReport(NodeId recipient, Report* report) const {
  report->room = disk_.room;
  report->is_paused = is_paused() || is_stuck();
  report->has_disk_alarm = disk_.has_alarm;
  report->leads = core_.role() == Role::kLeader;
  if (report->leads) report->room_without_recipient = RoomWithout(recipient);
}

void DiskPressure::OnReport(NodeId sender, const Report& report) {
  Peer& peer = peers_[sender];
  if (!report.has_disk_alarm) {
    peer.alarm_abandoned_tick = UINT64_MAX;
  } else if (!peer.report.is_paused || !peer.report.has_disk_alarm) {
    peer.alarm_abandoned_tick = ticks_ + kUntilAlarmIsAbandoned * core_.options().election_ticks;
  }
  peer.report = report;
}

void DiskPressure::TakeAbandonedAlarms(std::vector<NodeId>* members) {
  for (auto& [id, peer] : peers_) {
    if (ticks_ < peer.alarm_abandoned_tick) continue;
    peer.alarm_abandoned_tick = UINT64_MAX;
    members->push_back(id);
  }
}

bool DiskPressure::Admit(Message* append) {
  // A response even to an empty message would make the leader send all entries again.
  if (is_paused() || disk_.entry_bytes == 0) return false;
  if (disk_.entry_bytes == DiskState().entry_bytes) return true;
  for (size_t i = 0; i < append->entries.size(); ++i) {
    const uint64_t bytes = append->entries[i]->bytes();
    if (admitted_bytes_ + bytes > disk_.entry_bytes || admitted_bytes_ > disk_.paced_bytes) {
      is_stuck_ = admitted_bytes_ == 0 && unapplied_.empty();
      disk_.entry_bytes = 0;
      append->entries.resize(i);
      return i > 0;
    }
    admitted_bytes_ += bytes;
    is_stuck_ = false;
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
