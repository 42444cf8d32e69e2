// Lets a member whose disk is short of space drop out, instead of stopping the cluster.
//
// Members tell each other in their reports how much room they have. The leader tells each member
// the room of the best responding quorum without it. A dispensable member that wants to pause
// ignores new entries, but still votes and responds to heartbeats. A leader first transfers its
// leadership. To Raft, a pause is only a loss of messages, so it cannot affect safety.
//
// Only the thread that is running the node's Raft loop may call this class.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <utility>
#include <vector>

#include "replication/disk_state.h"
#include "replication/raft_core.h"
#include "replication/report.h"

namespace holdfast::raft {

class DiskPressure {
 public:
  // These are in election timeouts.
  static constexpr uint64_t kUntilAlarmIsAbandoned = 3;
  static constexpr uint64_t kBetweenTransfers = 5;
  static constexpr uint64_t kBetweenSnapshotOffers = 300;

  explicit DiskPressure(RaftCore* core) : core_(*core) {}

  void SetDiskState(const DiskState& disk);
  void Tick();
  void FillReport(NodeId recipient, Report* report) const;
  void OnReport(NodeId sender, const Report& report);

  // Removes the entries that this member must not store from the end of an append message. Returns
  // false if the whole message is to be ignored.
  bool Admit(Message* append);
  // A paused member can use a snapshot only if the data has shrunk, so it is rarely offered one.
  bool TakeSnapshotOffer(NodeId peer);

  // See RaftNode::TakeAbandonedAlarms. It appends to `members`.
  void TakeAbandonedAlarms(std::vector<NodeId>* members);

  Room room_of_others() const { return room_of_others_; }
  bool is_dispensable() const { return IsDispensable(disk_.room, room_of_others_); }
  // The next entry does not fit, whether or not the quorum needs this member.
  bool is_stuck() const { return is_stuck_ && disk_.wants_pause; }
  bool is_paused() const {
    return disk_.wants_pause && is_dispensable() && core_.role() != Role::kLeader;
  }
  bool IsPaused(NodeId peer) const {
    return peers_.contains(peer) && peers_.at(peer).report.is_paused;
  }

 private:
  struct Peer {
    Report report;
    uint64_t next_offer_tick = 0;
    uint64_t alarm_abandoned_tick = UINT64_MAX;
  };

  Room RoomOf(NodeId member) const;
  Room RoomWithout(NodeId member) const;
  void TransferLeadership();

  RaftCore& core_;
  DiskState disk_;
  // Until a leader says otherwise, a member that starts on a full disk raises no alarm.
  Room room_of_others_ =
      !core_.membership().IsVoter(core_.id()) || core_.membership().voters.size() > 2
          ? Room::kAmple
          : Room::kNoQuorum;
  bool is_stuck_ = false;
  std::map<NodeId, Peer> peers_;
  uint64_t ticks_ = 0;
  uint64_t next_transfer_tick_ = 0;
  // The bytes of the entries that were admitted since the last SetDiskState.
  uint64_t admitted_bytes_ = 0;
  // The same for earlier intervals whose entries are not all applied, with their last index.
  std::deque<std::pair<Index, uint64_t>> unapplied_;
};

}  // namespace holdfast::raft
