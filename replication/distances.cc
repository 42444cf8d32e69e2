#include "replication/distances.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace holdfast::raft {
namespace {

// Returns the element at index `rank` in ascending order.
template <class Times>
absl::Duration Ranked(const Times& times, size_t rank) {
  std::vector<absl::Duration> sorted(times.begin(), times.end());
  std::ranges::sort(sorted);
  return sorted[rank];
}

}  // namespace

void Distances::SetNumberAndEcho(NodeId to, absl::Duration now, Report* report) {
  Peer& peer = peers_[to];
  report->number = next_number_++;
  report->echo = peer.report.has_value() ? peer.report->number : 0;
  report->echo_held = now - peer.report_received_at;
  peer.unanswered.emplace_back(report->number, now);
  if (peer.unanswered.size() > kUnansweredMax) peer.unanswered.pop_front();
}

void Distances::OnReport(NodeId from, const Report& report, absl::Duration now) {
  Peer& peer = peers_[from];
  peer.report = report;
  peer.report_received_at = now;
  const auto sent = std::ranges::find_if(
      peer.unanswered, [&report](const auto& one) { return one.first == report.echo; });
  if (sent == peer.unanswered.end()) return;
  peer.round_trips.push_back(std::max(now - sent->second - report.echo_held, absl::ZeroDuration()));
  if (peer.round_trips.size() > kRoundTripSamples) peer.round_trips.pop_front();
  peer.measured_at = now;
  if (now >= peer.period_ends_at) {
    peer.shortest_before = std::exchange(peer.shortest, absl::InfiniteDuration());
    peer.period_ends_at = now + kIdleRoundTripMemory;
  }
  peer.shortest = std::min(peer.shortest, peer.round_trips.back());
  peer.unanswered.erase(peer.unanswered.begin(), sent + 1);
}

void Distances::AddFlush(absl::Duration time) {
  flushes_.pop_front();
  flushes_.push_back(time);
  flush_ = Ranked(flushes_, kFlushSamples / 2);
}

void Distances::KeepOnly(const Membership& members) {
  std::erase_if(peers_, [&members](const auto& peer) { return !members.Contains(peer.first); });
}

const Report* Distances::ReportOf(NodeId peer, absl::Duration now) const {
  const auto it = peers_.find(peer);
  if (it == peers_.end() || now - it->second.report_received_at > unreachable_after_)
    return nullptr;
  const std::optional<Report>& report = it->second.report;
  return report.has_value() ? &*report : nullptr;
}

const Distances::Peer* Distances::FindMeasuredPeer(NodeId peer, absl::Duration now) const {
  const auto it = peers_.find(peer);
  if (it == peers_.end() || it->second.round_trips.empty()) return nullptr;
  return now - it->second.measured_at > unreachable_after_ ? nullptr : &it->second;
}

absl::Duration Distances::ShortestRoundTrip(NodeId peer, absl::Duration now) const {
  const Peer* const known = FindMeasuredPeer(peer, now);
  return known == nullptr ? absl::InfiniteDuration() : std::ranges::min(known->round_trips);
}

absl::Duration Distances::RoundTrip(NodeId peer, absl::Duration now) const {
  const Peer* const known = FindMeasuredPeer(peer, now);
  if (known == nullptr) return absl::InfiniteDuration();
  // Use the second longest, so that a single slow sample has no effect.
  return Ranked(known->round_trips, std::max<size_t>(known->round_trips.size(), 2) - 2);
}

absl::Duration Distances::IdleRoundTrip(NodeId peer, absl::Duration now) const {
  const Peer* const known = FindMeasuredPeer(peer, now);
  return known == nullptr ? absl::InfiniteDuration()
                          : std::min(known->shortest, known->shortest_before);
}

absl::Duration Distances::Cost(const Membership& members, absl::Duration now) const {
  return CostBy(&Distances::RoundTrip, members, now);
}

absl::Duration Distances::IdleWriteTime(NodeId leader, const Membership& members,
                                        absl::Duration now) const {
  const absl::Duration own_cost = CostBy(&Distances::IdleRoundTrip, members, now);
  if (leader == self_) return own_cost;
  const Report* const report = ReportOf(leader, now);
  if (report == nullptr) return absl::InfiniteDuration();
  // The leader's figure includes full buffers. It could always reach a majority by way of this
  // member.
  const absl::Duration to_leader = IdleRoundTrip(leader, now);
  return to_leader + std::min(report->cost, to_leader + own_cost);
}

absl::Duration Distances::CostBy(RoundTripOf round_trip, const Membership& members,
                                 absl::Duration now) const {
  std::vector<absl::Duration> stored_after;
  for (const NodeId voter : members.voters) {
    const Report* const report = ReportOf(voter, now);
    if (voter == self_) {
      stored_after.push_back(flush_);
    } else {
      stored_after.push_back(report == nullptr ? absl::InfiniteDuration()
                                               : (this->*round_trip)(voter, now) + report->flush);
    }
  }
  // A leader applies an entry only after its own flush, whichever majority has committed it.
  return std::max(flush_, Ranked(stored_after, stored_after.size() / 2));
}

}  // namespace holdfast::raft
