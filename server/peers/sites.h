// The sites (providers or data centers) in which the members run, as each member's --site flag
// names them.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "absl/time/time.h"
#include "base/ids.h"
#include "replication/membership.h"

namespace holdfast::server {

// What one member knows about the sites and network distances in its cluster.
struct Topology {
  std::map<NodeId, std::string> sites;           // Only for members that have named a site.
  std::map<NodeId, absl::Duration> round_trips;  // Only for connected members.
  // The relay for each member that is reachable only through another one.
  std::map<NodeId, NodeId> relays;
  // A site whose loss would leave no quorum, if there is one.
  std::optional<std::string> critical_site;
};

// Returns a site whose loss would leave no quorum, if there is one. A voter without a known site is
// assumed to be elsewhere.
std::optional<std::string> CriticalSite(const raft::Membership& membership,
                                        const std::map<NodeId, std::string>& sites);

}  // namespace holdfast::server
