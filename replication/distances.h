// Measures the round-trip times from this member to the others, and the time of a flush of its own
// log. From these it estimates how long a write would take if this member were the leader
// (Placement M1 to M3).
//
// Round trips are measured with the reports that members exchange periodically: each report echoes
// the number of the last one that its sender received.
//
// The class reads no clock: `now` is the time since any fixed instant. It is not thread-safe.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <utility>

#include "absl/time/time.h"
#include "base/ids.h"
#include "replication/membership.h"
#include "replication/report.h"

namespace holdfast::raft {

class Distances {
 public:
  static constexpr size_t kRoundTripSamples = 10;
  static constexpr size_t kFlushSamples = 9;
  // A bulk job can keep a link's buffers full for minutes, and that is not part of its distance.
  static constexpr absl::Duration kIdleRoundTripMemory = absl::Minutes(10);
  // A member counts as unreachable after this many intervals without a report.
  static constexpr int kUnreachableIntervals = 4;

  // `interval` is the time between reports. `boot` must be random for each start of the process, so
  // that an echo from before a restart matches no report.
  Distances(NodeId self, absl::Duration interval, uint64_t boot)
      : self_(self),
        unreachable_after_(kUnreachableIntervals * interval),
        next_number_((boot >> 1) + 1) {}

  // Fills in the number and the echo of a report that is about to be sent to `to`.
  void SetNumberAndEcho(NodeId to, absl::Duration now, Report* report);
  // Records a report that arrived at `now`. If it echoes a report of this member, it yields a
  // round-trip sample.
  void OnReport(NodeId from, const Report& report, absl::Duration now);
  // Records the duration of a log flush. Call it at most once in each interval.
  void AddFlush(absl::Duration time);
  // Forgets the peers that are not in `members`.
  void KeepOnly(const Membership& members);

  // Returns the latest report from `peer`, or null if the peer is unreachable. The pointer is
  // valid until the next OnReport or KeepOnly.
  const Report* ReportOf(NodeId peer, absl::Duration now) const;
  // ShortestRoundTrip returns the minimum of the recent round trips. RoundTrip returns their 90th
  // percentile, which reflects packet loss. Both are infinite if there are no recent samples.
  absl::Duration ShortestRoundTrip(NodeId peer, absl::Duration now) const;
  absl::Duration RoundTrip(NodeId peer, absl::Duration now) const;
  // Returns the median of the last flush times, however old they are.
  absl::Duration flush() const { return flush_; }
  // Returns how long a write would take if this member were the leader. It is infinite if no
  // majority is reachable.
  absl::Duration Cost(const Membership& members, absl::Duration now) const;
  // Returns how long a write at this member takes under `leader` if the links are idle (Placement
  // M4). It is infinite if that is not known.
  absl::Duration IdleWriteTime(NodeId leader, const Membership& members, absl::Duration now) const;

 private:
  static constexpr size_t kUnansweredMax = 32;

  struct Peer {
    // The numbers and send times of the reports that were not echoed yet.
    std::deque<std::pair<uint64_t, absl::Duration>> unanswered;
    std::optional<Report> report;
    absl::Duration report_received_at;
    std::deque<absl::Duration> round_trips;
    absl::Duration measured_at;
    // The shortest round trips of this period of kIdleRoundTripMemory and of the one before.
    absl::Duration shortest = absl::InfiniteDuration();
    absl::Duration shortest_before = absl::InfiniteDuration();
    absl::Duration period_ends_at;
  };

  const Peer* FindMeasuredPeer(NodeId peer, absl::Duration now) const;
  absl::Duration IdleRoundTrip(NodeId peer, absl::Duration now) const;
  using RoundTripOf = absl::Duration (Distances::*)(NodeId peer, absl::Duration now) const;
  absl::Duration CostBy(RoundTripOf round_trip, const Membership& members,
                        absl::Duration now) const;

  const NodeId self_;
  const absl::Duration unreachable_after_;
  uint64_t next_number_;
  std::map<NodeId, Peer> peers_;
  // It starts with zeros, so that a few slow flushes do not move the median.
  std::deque<absl::Duration> flushes_ = std::deque<absl::Duration>(kFlushSamples);
  absl::Duration flush_;
};

}  // namespace holdfast::raft
