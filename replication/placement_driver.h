// Connects Distances and Placement to the core: it exchanges reports, times the log's flushes,
// tells the core which peers are distant, and begins a leadership transfer when Placement asks for
// one.
//
// Threads: whoever has the node's turn. Times are of the node's boot clock.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "absl/time/time.h"
#include "replication/distances.h"
#include "replication/placement.h"
#include "replication/raft_core.h"

namespace holdfast::raft {

class PlacementDriver {
 public:
  // `core` outlives this.
  PlacementDriver(const PlacementOptions& options, uint64_t boot, RaftCore* core);

  // These three return reports to send.
  std::vector<Message> OnTick(int64_t now_ns);
  std::vector<Message> OnPeerConnected(NodeId peer, int64_t now_ns);
  // `arrived_ns` leaves out the wait for the turn, which says nothing about the network.
  std::vector<Message> OnReport(const Message& message, int64_t arrived_ns, int64_t now_ns);

  // The core's batches, when they are handed to the log and when they are durable.
  void OnWrite(uint64_t seq, int64_t now_ns);
  void OnDurable(uint64_t seq, int64_t now_ns);

  PlacementStatus status() const;

 private:
  // A voter is up to date if it has applied what the leader had committed so many intervals ago.
  static constexpr size_t kLagIntervals = 4;

  Message ReportFor(NodeId peer, absl::Duration now);
  bool EveryoneReports(absl::Duration now) const;
  void Lead(absl::Duration now);
  void MaybeMove(absl::Duration now);

  const PlacementOptions options_;
  RaftCore& core_;
  Distances distances_;
  Placement placement_;
  absl::Duration next_report_;
  absl::Duration cost_ = absl::InfiniteDuration();
  absl::Duration pause_left_;
  uint64_t moves_ = 0;
  Term led_term_;
  std::deque<Index> commits_;  // At the last intervals, oldest first.

  // One batch is timed in each interval.
  uint64_t timed_seq_ = 0;
  int64_t timed_since_ns_ = 0;
  bool flush_wanted_ = true;
};

}  // namespace holdfast::raft
