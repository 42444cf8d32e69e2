#include "server/expiry/clock_votes.h"

#include <algorithm>
#include <set>
#include <vector>

namespace holdfast::server {

void ClockVotes::Record(NodeId member, absl::Time wall, absl::Duration uptime) {
  readings_[member] = {wall, uptime};
}

std::optional<absl::Time> ClockVotes::ClockOf(NodeId member, absl::Duration uptime) const {
  const auto found = readings_.find(member);
  if (found == readings_.end() || uptime - found->second.uptime > kReadingLifetime)
    return std::nullopt;
  return found->second.wall + (uptime - found->second.uptime);
}

std::optional<ClusterTime> ClockVotes::TimeAt(absl::Duration uptime,
                                              const raft::Membership& membership) const {
  if (membership.voters.empty()) return std::nullopt;
  ClusterTime time = {absl::InfiniteFuture(), absl::InfinitePast()};
  for (const std::set<NodeId>* voters : {&membership.voters, &membership.voters_outgoing}) {
    if (voters->empty()) continue;
    std::vector<absl::Time> clocks;
    for (const NodeId id : *voters) {
      if (const std::optional<absl::Time> clock = ClockOf(id, uptime)) clocks.push_back(*clock);
    }
    const size_t majority = voters->size() / 2 + 1;
    if (clocks.size() < majority) return std::nullopt;
    std::sort(clocks.begin(), clocks.end());
    time.earliest = std::min(time.earliest, clocks[clocks.size() - majority]);
    time.latest = std::max(time.latest, clocks[majority - 1]);
  }
  return time;
}

}  // namespace holdfast::server
