// The cluster's time, worked out from the wall clocks of its voters. No minority can move it.
//
// Pure: times come in. Threads: one at a time.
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
  // A reading outlasts a member's restart. In this time, clocks drift by a fraction of a second.
  static constexpr absl::Duration kReadingLife = absl::Hours(1);

  // `uptime` is this machine's CLOCK_BOOTTIME when the member's clock showed `wall`, or just after.
  void Record(NodeId member, absl::Time wall, absl::Duration uptime);
  // nullopt: no majority has been heard.
  std::optional<ClusterTime> At(absl::Duration uptime, const raft::Membership& membership) const;
  // What the member's clock shows now; nullopt: it has not been heard lately.
  std::optional<absl::Time> ClockOf(NodeId member, absl::Duration uptime) const;

 private:
  struct Reading {
    absl::Time wall;
    absl::Duration uptime;
  };
  std::map<NodeId, Reading> readings_;
};

}  // namespace holdfast::server
