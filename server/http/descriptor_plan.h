// Divides a member's file descriptors, so that client connections cannot use up those that the
// member itself needs.
//
//   0 ........................ clients_end ........ peers_end ............ limit
//   any use                    | other members only | the log and the store |
//
// A new descriptor gets the lowest free number. So a connection whose number is N or more shows
// that N descriptors are in use, and there is no need to count them.
#pragma once

#include <cstdint>
#include <string>

namespace holdfast::server {

struct DescriptorPlan {
  // The bounds for the number of files that RocksDB keeps open. Within them, it gets a quarter of
  // the descriptors.
  static constexpr int kStoreFilesMax = 512;
  static constexpr int kStoreFilesMin = 32;
  // Reserved for the log's segments, locks, copies of the store in progress, event loops and the
  // metrics ports. The reserve is at most a quarter of the descriptors.
  static constexpr int kOwnFiles = 128;
  // The bounds for the number of connections from other members. That number is also the most that
  // the peer port accepts in total.
  static constexpr int kPeerConnectionsMax = 256;
  static constexpr int kPeerConnectionsMin = 16;
  // With fewer descriptors a member still starts, but reports that it has too few.
  static constexpr int kEnough = 1024;

  // The process's descriptor limit, and the shares of RocksDB and of the peer port.
  int limit = 0;
  int store_files = 0;
  int peer_connections = 0;
  int clients_end = 0;  // Client connections must have numbers below this.
  int peers_end = 0;    // Peer connections must have numbers below this.

  std::string ToString() const;
};

// `limit` is the process's descriptor limit. `clients_max` is the number of client connections that
// the operator allows.
DescriptorPlan PlanDescriptors(uint64_t limit, uint64_t clients_max);

// Raises the soft limit to the hard limit, and returns the limit that is then in effect.
uint64_t RaiseDescriptorLimit();

}  // namespace holdfast::server
