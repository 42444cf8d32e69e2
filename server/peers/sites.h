// Where the members run, as each one's --site names it.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "absl/time/time.h"
#include "base/ids.h"
#include "replication/membership.h"

namespace holdfast::server {

// What one member knows of the sites and distances in its cluster.
struct Topology {
  std::map<NodeId, std::string> sites;           // Of the members that have named one.
  std::map<NodeId, absl::Duration> round_trips;  // To the members that are connected.
  std::map<NodeId, NodeId> relays;  // For members that are reached only through another.
  std::optional<std::string> critical_site;
};

// A site whose loss would leave no quorum. A voter without a known site is taken to be elsewhere.
std::optional<std::string> CriticalSite(const raft::Membership& membership,
                                        const std::map<NodeId, std::string>& sites);

}  // namespace holdfast::server
