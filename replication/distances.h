// How far the other members are from this one, and how fast its disk is (Placement M1 to M3).
//
// It has no clock: `now` is the time since any fixed instant. Threads: one.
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
  // A member is silent after this many intervals without a report.
  static constexpr int kSilentIntervals = 4;

  // `boot` is random for each start, so that an echo from before a restart matches nothing.
  Distances(NodeId self, absl::Duration interval, uint64_t boot)
      : self_(self), silent_after_(kSilentIntervals * interval), next_number_((boot >> 1) + 1) {}

  // Sets the number and the echo of a report that is sent now.
  void Stamp(NodeId to, absl::Duration now, Report* report);
  void OnReport(NodeId from, const Report& report, absl::Duration now);
  // At most one for each interval.
  void AddFlush(absl::Duration time);
  // Forgets whoever is not in `members`.
  void KeepOnly(const Membership& members);

  // Null if the member is silent.
  const Report* ReportOf(NodeId peer, absl::Duration now) const;
  // Of the recent round trips: the shortest, and the 90th percentile, which shows packet loss.
  // Infinite if there are none.
  absl::Duration ShortestRoundTrip(NodeId peer, absl::Duration now) const;
  absl::Duration RoundTrip(NodeId peer, absl::Duration now) const;
  // The median of the last samples, however old they are.
  absl::Duration flush() const { return flush_; }
  // How long a write would take if this member led. Infinite if no majority answers.
  absl::Duration Cost(const Membership& members, absl::Duration now) const;

 private:
  static constexpr size_t kUnansweredMax = 32;

  struct Peer {
    std::deque<std::pair<uint64_t, absl::Duration>> unanswered;  // Numbers, and when they left.
    std::optional<Report> report;
    absl::Duration heard_at;
    std::deque<absl::Duration> round_trips;
    absl::Duration measured_at;
  };

  const Peer* Measured(NodeId peer, absl::Duration now) const;

  const NodeId self_;
  const absl::Duration silent_after_;
  uint64_t next_number_;
  std::map<NodeId, Peer> peers_;
  // It starts with zeros, so that a few slow flushes do not count.
  std::deque<absl::Duration> flushes_ = std::deque<absl::Duration>(kFlushSamples);
  absl::Duration flush_;
};

}  // namespace holdfast::raft
