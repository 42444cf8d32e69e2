#include "server/expiry/clock_votes.h"

#include <algorithm>
#include <set>
#include <vector>

namespace holdfast::server {

void ClockVotes::Record(NodeId member, absl::Time wall, absl::Duration uptime,
                        absl::Duration round_trip) {
  const bool is_slow = round_trip > kRoundTripMax;
  const auto known = readings_.find(member);
  if (is_slow && known != readings_.end() && known->second.may_lag_by == absl::ZeroDuration() &&
      uptime - round_trip - known->second.uptime <= kPromptReadingPreferredFor) {
    return;
  }
  readings_[member] = {wall, uptime, is_slow ? round_trip : absl::ZeroDuration()};
}

std::optional<ClusterTime> ClockVotes::TimeAt(absl::Duration uptime,
                                              const raft::Membership& membership) const {
  if (membership.voters.empty()) return std::nullopt;
  ClusterTime time = {absl::InfiniteFuture(), absl::InfinitePast()};
  absl::Time latest_at_most = absl::InfinitePast();
  for (const std::set<NodeId>* voters : {&membership.voters, &membership.voters_outgoing}) {
    if (voters->empty()) continue;
    std::vector<absl::Time> at_least;
    std::vector<absl::Time> at_most;
    for (const NodeId id : *voters) {
      const auto found = readings_.find(id);
      if (found == readings_.end() || uptime - found->second.uptime > kReadingLifetime) continue;
      const Reading& reading = found->second;
      at_least.push_back(reading.wall + (uptime - reading.uptime));
      at_most.push_back(at_least.back() + reading.may_lag_by);
    }
    const size_t majority = voters->size() / 2 + 1;
    if (at_least.size() < majority) return std::nullopt;
    std::sort(at_least.begin(), at_least.end());
    std::sort(at_most.begin(), at_most.end());
    time.earliest = std::min(time.earliest, at_least[at_least.size() - majority]);
    time.latest = std::max(time.latest, at_least[majority - 1]);
    latest_at_most = std::max(latest_at_most, at_most[majority - 1]);
  }
  time.may_lag_by = latest_at_most - time.latest;
  return time;
}

}  // namespace holdfast::server
