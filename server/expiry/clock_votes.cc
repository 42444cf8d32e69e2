#include "server/expiry/clock_votes.h"

#include <algorithm>
#include <set>
#include <vector>

namespace holdfast::server {

void ClockVotes::Record(NodeId member, absl::Time wall, absl::Duration uptime,
                        absl::Duration round_trip) {
  readings_[member] = {wall, uptime, round_trip};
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
      if (found == readings_.end()) continue;
      const Reading& reading = found->second;
      at_least.push_back(reading.wall + (uptime - reading.uptime));
      at_most.push_back(at_least.back() + reading.round_trip);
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

void PolledTime::Update(const ClusterTime& result, absl::Duration uptime) {
  if (uptime < polled_at_) return;
  if (uptime >= newest_at_) {
    newest_earliest_ = result.earliest;
    newest_at_ = uptime;
  }
  const std::optional<ClusterTime> known = At(uptime);
  if (known.has_value() && uptime - polled_at_ < kPreferredFor) {
    const absl::Time known_end = known->latest + known->may_lag_by;
    const absl::Time end = result.latest + result.may_lag_by;
    const bool confirms =
        result.earliest <= known_end + kTolerance && known->earliest <= end + kTolerance;
    if (confirms && end - result.earliest > known_end - known->earliest + kTolerance) return;
  }
  result_ = result;
  polled_at_ = uptime;
}

std::optional<ClusterTime> PolledTime::At(absl::Duration uptime) const {
  const absl::Duration age = uptime - polled_at_;
  if (age > kLifetime) return std::nullopt;
  return ClusterTime{result_.earliest + age, result_.latest + age, result_.may_lag_by};
}

absl::Time PolledTime::DeletableAt(absl::Duration uptime) const {
  const std::optional<ClusterTime> known = At(uptime);
  if (!known.has_value()) return absl::InfinitePast();
  return std::min(known->earliest, newest_earliest_ + (uptime - newest_at_));
}

}  // namespace holdfast::server
