// The network between simulated members: what is lost, late, out of order, repeated or cut.
//
// Links are directed. A stream between two members keeps its order unless the run says otherwise;
// between distant members, other messages overtake entries, which share a limited bandwidth;
// a message that forwards proposals is never repeated (see raft::Transport::Send).
// Threads: one.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "base/ids.h"
#include "replication/raft_node.h"

namespace holdfast::sim {

class World;
class Member;

class Network {
 public:
  static constexpr uint64_t kMaxMembers = 63;  // that ever were, in one run

  explicit Network(World* world) : world_(*world) {}

  void Send(Member& from, std::vector<raft::Message> messages);
  void Deliver(uint32_t packet);

  using SnapshotDone = absl::AnyInvocable<void(absl::Status) &&>;
  void SendSnapshot(Member& from, raft::Transport::SnapshotToSend snapshot, SnapshotDone done);
  void SnapshotHere(uint32_t flight);
  void SnapshotLost(uint32_t flight);
  void SnapshotDoneAt(uint32_t flight);
  // The sender's process is gone: nobody is left to hear of its snapshots.
  void ForgetSender(NodeId from);

  // Draws a partition around one member or through all of them, and when it ends.
  void CutSomething();
  void SlowSomething();
  void EndCut(uint32_t cut);
  void HealEverything();
  // Returns the time at which every link with a limited rate will have sent what it has now.
  int64_t DrainedAtNs() const;
  bool IsCut(NodeId from, NodeId to) const { return link(from, to).cuts > 0; }
  // Tells those whose connection to `member` breaks (or comes back), sooner or later.
  void BreakConnections(NodeId member);
  void RestoreConnections(NodeId member);

 private:
  struct Link {
    uint32_t cuts = 0;
    int64_t extra_ns = 0;
    std::array<int64_t, 2> last_arrival_ns = {};  // of other messages, and of entries
    bool measured = false;                        // the next two have been drawn
    int64_t one_way_ns = 0;
    int64_t bytes_per_second = 0;
    int64_t busy_until_ns = 0;  // with sending entries
    // For Echo().
    std::map<raft::MessageType, raft::Message> old_messages;
    std::map<raft::MessageType, int64_t> next_echo_ns;
  };
  struct Packet {
    NodeId from;
    NodeId to;
    std::vector<raft::Message> messages;
  };
  struct Cut {
    std::vector<std::pair<NodeId, NodeId>> links;
    uint32_t flaps_left = 0;
    bool active = false;
    int64_t slow_ns = 0;  // a slow link, not a cut one
  };
  struct Flight {
    NodeId from, to;
    Term term;
    storage::LogMark mark;
    std::string dir;
    SnapshotDone done;
    bool open = true;  // the sender waits
    absl::Status result;
  };

  Link& link(NodeId from, NodeId to) { return links_[from.value * 64 + to.value]; }
  const Link& link(NodeId from, NodeId to) const { return links_[from.value * 64 + to.value]; }
  bool Connected(const Member& from, NodeId to) const;
  void SendPacket(Member& from, NodeId to, std::vector<raft::Message> messages);
  void Echo(NodeId from, NodeId to, const std::vector<raft::Message>& messages);
  void Schedule(const Link& link, Packet packet, int64_t at_ns);
  const Member* RelayBetween(NodeId from, NodeId to) const;
  void DrawDistance(NodeId a, NodeId b);
  int64_t Delay(const Link& link);
  void CheckMessage(Member& from, const raft::Message& message);
  void CheckMayLeave(Member& from, const raft::Message& message);
  void CheckAppendReply(Member& from, const raft::Message& message);
  void Finish(uint32_t flight, absl::Status result);
  std::vector<std::pair<NodeId, NodeId>> DrawLinks();
  void SetActive(Cut& cut, bool active);
  void Hint(NodeId member, NodeId peer, bool lost, int64_t within_ns);

  World& world_;
  std::array<Link, 64 * 64> links_;
  std::vector<Packet> packets_;
  std::vector<uint32_t> free_packets_;
  std::vector<Cut> cuts_;
  std::vector<Flight> flights_;
};

}  // namespace holdfast::sim
