// Computes the cluster's time, by which keys expire, from the wall clocks of the voting members. A
// minority of wrong clocks cannot shift it (Expiry E3).
//
// These classes read no clock: callers pass in all times. An `uptime` is this machine's
// CLOCK_BOOTTIME. Not thread-safe.
#pragma once

#include <map>
#include <optional>
#include <set>

#include "absl/time/time.h"
#include "base/ids.h"
#include "replication/membership.h"
#include "server/request/cluster_time.h"

namespace holdfast::server {

// The readings of one poll. Those of different polls are never combined, because clocks that were
// wrong one after the other would then form a majority.
class ClockVotes {
 public:
  // Records that the clock of `member` showed `wall` at some moment of the `round_trip` that ended
  // at `uptime`.
  void Record(NodeId member, absl::Time wall, absl::Duration uptime,
              absl::Duration round_trip = absl::ZeroDuration());
  // Returns the cluster's time at `uptime`, or nullopt without readings from a majority of the
  // voters in `membership`. A joint configuration needs a majority of both sets. The result is a
  // pair of bounds: a time that a majority's clocks have passed, and one that they have not.
  std::optional<ClusterTime> TimeAt(absl::Duration uptime,
                                    const raft::Membership& membership) const;

 private:
  struct Reading {
    absl::Time wall;
    absl::Duration uptime;
    absl::Duration round_trip;
  };
  std::map<NodeId, Reading> readings_;
};

// Carries the result of a poll forward.
class PolledTime {
 public:
  // A result is used for this long, so that it outlasts a member's restart. Clocks drift by a
  // fraction of a second in this time.
  static constexpr absl::Duration kLifetime = absl::Hours(1);
  // Any poll replaces a result of this age, so that there is no moment without one.
  static constexpr absl::Duration kPreferredFor = absl::Minutes(59);
  // Bounds that differ by less than this count as equal when two results are compared.
  static constexpr absl::Duration kTolerance = absl::Milliseconds(500);

  // Call this before Update. It drops a result of other voters, which must not settle a dispute
  // between the present ones.
  void SetVoters(const std::set<NodeId>& voters) {
    if (voters == voters_) return;
    *this = {};
    voters_ = voters;
  }
  // Takes the result of the poll that began at `uptime`, unless it only confirms the present one
  // with wider bounds, as it does if a member is down or a reply was slow.
  void Update(const ClusterTime& result, absl::Duration uptime);
  // Returns nullopt without a result from the last kLifetime.
  std::optional<ClusterTime> At(absl::Duration uptime) const;
  // Returns the time up to which keys may be deleted, or the infinite past. The newest poll must
  // support it, so a member that has stopped responding helps to delete nothing.
  absl::Time DeletableAt(absl::Duration uptime) const;

 private:
  std::set<NodeId> voters_;
  ClusterTime result_;
  absl::Duration polled_at_ = -absl::InfiniteDuration();
  absl::Time newest_earliest_;
  absl::Duration newest_at_ = -absl::InfiniteDuration();
};

}  // namespace holdfast::server
