// Routes Raft messages around a broken connection between two members, through a third member (a
// relay) that is connected to both (Peers N9).
//
// RelayFor and FilterReachable may be called from any thread, and the other methods only on the
// messenger's event loop. This object's lock is taken before the locks of the streams. A relayed
// message waits in the same queue as the relay's own messages, or is dropped.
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

  // Call these when a stream (the Raft connection to one other member) opens or closes. Both
  // methods tell the peers which members they can now reach through this one.
  void OnOpened(const std::shared_ptr<PeerStream>& stream);
  void OnClosed(const PeerStream& stream);
  // Records the members that the stream's peer is connected to. They take effect at the next call
  // of FilterReachable.
  void SetAdvertised(const PeerStream& stream, std::vector<Member> members);
  // Recomputes which of the advertised members this member exchanges messages with. `admit` returns
  // true for such a member, and is called with the lock held.
  void FilterReachable(absl::FunctionRef<bool(const Member&)> admit);

  // Returns the stream to a member that is connected to `to`, or null if there is none.
  std::shared_ptr<PeerStream> RelayFor(NodeId to) const;
  // Handles messages that have arrived on `from`. Forwards those that are addressed to other
  // members, and leaves in `messages` only those that this member may process: the ones for it from
  // that peer, or from an admitted member that the peer has advertised.
  void Relay(const PeerStream& from, std::vector<raft::Message>* messages) const;

 private:
  struct Neighbor {
    std::shared_ptr<PeerStream> stream;
    std::vector<Member> advertised;
    std::set<NodeId> reaches;  // The advertised members that were admitted.
  };

  // REQUIRES: mutex_ is held.
  void Advertise() const;

  const NodeId self_;
  mutable std::mutex mutex_;
  std::map<NodeId, Neighbor> neighbors_;  // The open streams whose peers can relay.
};

}  // namespace holdfast::server
