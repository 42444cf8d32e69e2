// Drives automatic leader placement for one Raft node, which moves leadership to a voter that would
// commit writes faster or has a higher priority. It exchanges reports (periodic status messages)
// with the other members and times the log's flushes, feeds these measurements to Distances, tells
// the Raft core which peers are distant, and starts a leadership transfer when Placement asks for
// one. A distant peer has a long round trip, so the core lets it commit and read after one round
// trip where that is safe.
//
// Only the thread that is running the node's Raft loop may call it. All times come from the node's
// CLOCK_BOOTTIME.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "absl/time/time.h"
#include "replication/disk_pressure.h"
#include "replication/distances.h"
#include "replication/placement.h"
#include "replication/raft_core.h"

namespace holdfast::raft {

class PlacementDriver {
 public:
  // `core` must outlive the driver. `boot` must be random for each start of the process.
  // The reports also serve `disks`, unless it is null.
  PlacementDriver(const PlacementOptions& options, uint64_t boot, RaftCore* core,
                  DiskPressure* disks = nullptr);

  // These three return the reports that the caller must send. Call OnTick on every Raft tick,
  // OnPeerConnected when a connection to a peer has opened, and OnReport for each message of type
  // kReport. OnReport ignores a malformed report, and one from a non-member.
  std::vector<Message> OnTick(int64_t now_ns);
  std::vector<Message> OnPeerConnected(NodeId peer, int64_t now_ns);
  // `arrived_ns` is when the message arrived. It excludes the wait for the Raft loop, which says
  // nothing about the network.
  std::vector<Message> OnReport(const Message& message, int64_t arrived_ns, int64_t now_ns);

  // Call these when the core's batch of log writes with the sequence number `seq` is handed to the
  // log, and when it is durable.
  void OnWrite(uint64_t seq, int64_t now_ns);
  void OnDurable(uint64_t seq, int64_t now_ns);

  PlacementStatus status() const;

 private:
  // A voter is up to date if it has applied what the leader had committed this many report
  // intervals ago.
  static constexpr size_t kLagIntervals = 4;

  Message ReportFor(NodeId peer, absl::Duration now);
  void UpdateDistantPeersAndLeader(absl::Duration now);
  void MaybeMove(absl::Duration now);

  const PlacementOptions options_;
  RaftCore& core_;
  DiskPressure* const disks_;
  Distances distances_;
  Placement placement_;
  absl::Duration next_report_;
  absl::Duration cost_ = absl::InfiniteDuration();
  absl::Duration write_time_ = absl::InfiniteDuration();
  absl::Duration pause_left_;
  uint64_t moves_ = 0;
  Term led_term_;
  std::deque<Index> commits_;  // The commit index at each of the last intervals, oldest first.

  // One batch is timed in each interval.
  uint64_t timed_seq_ = 0;
  int64_t timed_since_ns_ = 0;
  bool flush_wanted_ = true;
};

}  // namespace holdfast::raft
