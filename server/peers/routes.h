// Carries Raft's messages around a cut between two members, through a third that is connected to
// both (Peers N9).
//
// Threads: RelayFor and Screen from any, and the rest on the messenger's loop. Its lock is taken
// before the streams' own.
// Limits: a relayed message waits in the same queue as the relay's own, or is dropped.
#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <vector>

#include "absl/functional/function_ref.h"
#include "base/ids.h"
#include "replication/messages.h"
#include "server/peers/peer_stream.h"

namespace holdfast::server {

class Routes {
 public:
  using Member = raft::v1::Neighbors::Member;

  explicit Routes(NodeId self) : self_(self) {}

  // Both tell the peers which members they can now reach through this one.
  void OnOpened(const std::shared_ptr<PeerStream>& stream);
  void OnClosed(const PeerStream& stream);
  // The members that the stream's peer is connected to. They count from the next Screen on.
  void SetAdvertised(const PeerStream& stream, std::vector<Member> members);
  // Decides anew which of them this member talks to. `admit` is called under the lock.
  void Screen(absl::FunctionRef<bool(const Member&)> admit);

  // The stream to a member that is connected to `to`, or null.
  std::shared_ptr<PeerStream> RelayFor(NodeId to) const;
  // Passes on what is meant for other members, and leaves in `messages` what this one may use.
  void Relay(const PeerStream& from, std::vector<raft::Message>* messages) const;

 private:
  struct Neighbor {
    std::shared_ptr<PeerStream> stream;
    std::vector<Member> advertised;
    std::set<NodeId> reaches;  // Those of them that are admitted.
  };

  // REQUIRES: mutex_ is held.
  void Advertise() const;

  const NodeId self_;
  mutable std::mutex mutex_;
  std::map<NodeId, Neighbor> neighbors_;  // The open streams whose peers can relay.
};

}  // namespace holdfast::server
