// Counts the traffic between this member and each of the others, for etcd's etcd_network_peer_*
// metrics.
//
// Thread-safe. Ids that were not passed to SetPeers are ignored.
#pragma once

#include <cstdint>
#include <map>
#include <mutex>
#include <set>

#include "absl/time/time.h"
#include "base/duration_histogram.h"
#include "base/ids.h"

namespace holdfast::server {

class PeerTraffic {
 public:
  // The bytes are those of Raft messages and snapshots.
  struct Totals {
    uint64_t sent_bytes = 0;
    uint64_t received_bytes = 0;
    uint64_t unsent_messages = 0;  // There was no connection, or its queue was full.
  };
  struct PeerStats {
    Totals totals;
    base::DurationHistogram::Values round_trips;
  };

  // Sets the members to count for. Those that were already known keep their counts, and the
  // counts of members that are not in `ids` are dropped.
  void SetPeers(const std::set<NodeId>& ids) {
    const std::lock_guard lock(mutex_);
    std::erase_if(peers_, [&ids](const auto& peer) { return !ids.contains(peer.first); });
    for (const NodeId id : ids) peers_.try_emplace(id);
  }

  void Add(NodeId id, const Totals& more) {
    const std::lock_guard lock(mutex_);
    const auto peer = peers_.find(id);
    if (peer == peers_.end()) return;
    peer->second.totals.sent_bytes += more.sent_bytes;
    peer->second.totals.received_bytes += more.received_bytes;
    peer->second.totals.unsent_messages += more.unsent_messages;
  }

  void AddRoundTrip(NodeId id, absl::Duration time) {
    const std::lock_guard lock(mutex_);
    const auto peer = peers_.find(id);
    if (peer != peers_.end()) peer->second.round_trips.Observe(time);
  }

  // Returns the figures for each member since SetPeers added it. It resets nothing.
  std::map<NodeId, PeerStats> Read() const {
    const std::lock_guard lock(mutex_);
    std::map<NodeId, PeerStats> all;
    for (const auto& [id, peer] : peers_) all[id] = {peer.totals, peer.round_trips.values()};
    return all;
  }

 private:
  struct Peer {
    Totals totals;
    base::DurationHistogram round_trips;
  };

  mutable std::mutex mutex_;
  std::map<NodeId, Peer> peers_;
};

}  // namespace holdfast::server
