// Lets a member whose disk is short of space drop out, instead of stopping the cluster.
//
// Members tell each other in their reports whether their disks are low. The leader tells each
// member whether it is dispensable: a learner, or a voter without which enough responding voters
// with space remain for a quorum. A dispensable member that wants to pause ignores new entries, but
// still votes and responds to heartbeats. A leader first transfers its leadership. To Raft, a pause
// is only a loss of messages, so it cannot affect safety.
//
// Only the thread that is running the node's Raft loop may call this class.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <utility>

#include "replication/raft_core.h"
#include "replication/raft_node.h"
#include "replication/report.h"

namespace holdfast::raft {

class DiskPressure {
 public:
  // Both are in election timeouts.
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

  bool is_dispensable() const { return is_dispensable_; }
  // Whether the others form a quorum without this member, even if their disks are low.
  bool is_replaceable() const { return is_replaceable_; }
  bool is_paused() const {
    return disk_.wants_pause && is_dispensable_ && core_.role() != Role::kLeader;
  }
  bool IsPaused(NodeId peer) const {
    return peers_.contains(peer) && peers_.at(peer).report.is_paused;
  }

 private:
  struct Peer {
    Report report;
    uint64_t next_offer_tick = 0;
  };

  bool CanTakeEntries(NodeId peer, const Progress& progress, bool with_space = true) const;
  bool HasQuorumWithout(NodeId member, bool with_space = true) const;
  void TransferLeadership();

  RaftCore& core_;
  DiskState disk_;
  // Until a leader says otherwise, a member that starts on a full disk raises no alarm.
  bool is_dispensable_ =
      !core_.membership().IsVoter(core_.id()) || core_.membership().voters.size() > 2;
  bool is_replaceable_ = false;
  std::map<NodeId, Peer> peers_;
  uint64_t ticks_ = 0;
  uint64_t next_transfer_tick_ = 0;
  // The bytes of the entries that were admitted since the last SetDiskState.
  uint64_t admitted_bytes_ = 0;
  // The same for earlier intervals whose entries are not all applied, with their last index.
  std::deque<std::pair<Index, uint64_t>> unapplied_;
};

}  // namespace holdfast::raft
