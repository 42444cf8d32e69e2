#include "server/peers/sites.h"

#include <set>

namespace holdfast::server {

std::optional<std::string> CriticalSite(const raft::Membership& membership,
                                        const std::map<NodeId, std::string>& sites) {
  std::set<std::string> names;  // Sorted, so that all members report the same site.
  for (const auto& [id, site] : sites) names.insert(site);
  for (const std::string& lost : names) {
    std::map<NodeId, bool> survives;
    for (const NodeId id : membership.All()) {
      const auto site = sites.find(id);
      survives[id] = site == sites.end() || site->second != lost;
    }
    if (raft::CountVotes(membership, survives) != raft::VoteOutcome::kWon) return lost;
  }
  return std::nullopt;
}

}  // namespace holdfast::server
