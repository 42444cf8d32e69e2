// Computes the cluster's time, by which keys expire, from the wall clocks of the voting members. A
// minority of wrong clocks cannot shift it (Expiry E3).
//
// This class reads no clock: callers pass in all times. Not thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <optional>

#include "absl/time/time.h"
#include "base/ids.h"
#include "replication/membership.h"
#include "server/request/cluster_time.h"

namespace holdfast::server {

class ClockVotes {
 public:
  // A clock reading is used for this long, so that it outlasts a member's restart. Clocks drift by
  // a fraction of a second in this time.
  static constexpr absl::Duration kReadingLifetime = absl::Hours(1);
  // A reply that takes longer is slow. It may have waited on the way, for example while this member
  // was paused, and then shows a time that is too early.
  static constexpr absl::Duration kRoundTripMax = absl::Milliseconds(500);
  // A slow reply is ignored if a prompt one arrived within this time before its request.
  static constexpr absl::Duration kPromptReadingPreferredFor = absl::Minutes(1);

  // Records that the clock of `member` showed `wall` at some moment of the `round_trip` that ended
  // at `uptime`, which is this machine's CLOCK_BOOTTIME.
  void Record(NodeId member, absl::Time wall, absl::Duration uptime,
              absl::Duration round_trip = absl::ZeroDuration());
  // Returns the cluster's time at `uptime`, or nullopt without recent readings from a majority of
  // the voters in `membership`. A joint configuration needs a majority of both sets. The result is
  // a pair of bounds: a time that a majority's clocks have passed, and one that they have not.
  std::optional<ClusterTime> TimeAt(absl::Duration uptime,
                                    const raft::Membership& membership) const;

 private:
  struct Reading {
    absl::Time wall;
    absl::Duration uptime;
    absl::Duration may_lag_by;  // The round trip of a slow reply, and otherwise 0.
  };
  std::map<NodeId, Reading> readings_;
};

}  // namespace holdfast::server
