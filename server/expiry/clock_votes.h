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

  // Records that the clock of `member` showed `wall`. `uptime` is this machine's CLOCK_BOOTTIME at
  // that moment, or just after it.
  void Record(NodeId member, absl::Time wall, absl::Duration uptime);
  // Returns the cluster's time at `uptime`, or nullopt without recent readings from a majority of
  // the voters in `membership`. A joint configuration needs a majority of both sets. The result is
  // a pair of bounds: a time that a majority's clocks have passed, and one that they have not.
  std::optional<ClusterTime> TimeAt(absl::Duration uptime,
                                    const raft::Membership& membership) const;
  // Returns the member's last reading extrapolated to `uptime`, or nullopt if there is no recent
  // one.
  std::optional<absl::Time> ClockOf(NodeId member, absl::Duration uptime) const;

 private:
  struct Reading {
    absl::Time wall;
    absl::Duration uptime;
  };
  std::map<NodeId, Reading> readings_;
};

}  // namespace holdfast::server
