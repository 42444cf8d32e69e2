#include "replication/placement_driver.h"

#include <algorithm>
#include <set>
#include <utility>

#include "base/log.h"

namespace holdfast::raft {

PlacementDriver::PlacementDriver(const PlacementOptions& options, uint64_t boot, RaftCore* core,
                                 DiskPressure* disks)
    : options_(options),
      core_(*core),
      disks_(disks),
      distances_(core->id(), options.report_every, boot),
      placement_(options) {}

std::vector<Message> PlacementDriver::OnTick(int64_t now_ns) {
  const absl::Duration now = absl::Nanoseconds(now_ns);
  if (core_.role() == Role::kLeader) {
    if (std::exchange(led_term_, core_.term()) != core_.term()) placement_.Reset();
    if (core_.TakeChosen()) placement_.Pin(distances_.Cost(core_.membership(), now));
  }
  if (now < next_report_) return {};
  next_report_ = now + options_.report_every;
  flush_wanted_ = true;
  distances_.KeepOnly(core_.membership());
  cost_ = distances_.Cost(core_.membership(), now);
  write_time_ = distances_.IdleWriteTime(core_.leader(), core_.membership(), now);
  commits_.push_back(core_.commit());
  if (commits_.size() > kLagIntervals + 1) commits_.pop_front();
  UpdateDistantPeersAndLeader(now);
  pause_left_ = placement_.PauseLeft(now);
  std::vector<Message> reports;
  for (const NodeId peer : core_.membership().All()) {
    if (peer != core_.id()) reports.push_back(ReportFor(peer, now));
  }
  return reports;
}

std::vector<Message> PlacementDriver::OnPeerConnected(NodeId peer, int64_t now_ns) {
  if (!core_.membership().Contains(peer)) return {};
  return {ReportFor(peer, absl::Nanoseconds(now_ns))};
}

std::vector<Message> PlacementDriver::OnReport(const Message& message, int64_t arrived_ns,
                                               int64_t now_ns) {
  if (message.payloads.size() != 1) return {};
  const std::optional<Report> report = Report::Decode(message.payloads.front());
  if (!report.has_value()) return {};
  // A member that has just joined may not know its leader as a member yet.
  if (disks_ != nullptr) disks_->OnReport(message.from, *report);
  if (!core_.membership().Contains(message.from)) return {};
  const absl::Duration arrived = absl::Nanoseconds(arrived_ns);
  const bool was_unreachable = distances_.ReportOf(message.from, arrived) == nullptr;
  distances_.OnReport(message.from, *report, arrived);
  placement_.OnReportedMove({report->move_number, arrived - report->move_age, report->move_pause});
  // Reply immediately, so that both members have measured a round trip before the first election.
  if (!was_unreachable) return {};
  return {ReportFor(message.from, absl::Nanoseconds(std::max(now_ns, arrived_ns)))};
}

void PlacementDriver::OnWrite(uint64_t seq, int64_t now_ns) {
  if (!flush_wanted_ || timed_seq_ != 0) return;
  flush_wanted_ = false;
  timed_seq_ = seq;
  timed_since_ns_ = now_ns;
}

void PlacementDriver::OnDurable(uint64_t seq, int64_t now_ns) {
  if (timed_seq_ == 0 || seq < timed_seq_) return;
  timed_seq_ = 0;
  distances_.AddFlush(absl::Nanoseconds(now_ns - timed_since_ns_));
}

PlacementStatus PlacementDriver::status() const {
  const bool leads = core_.role() == Role::kLeader && led_term_ == core_.term();
  return {.cost = cost_,
          .write_time = write_time_,
          .moves = moves_,
          .pinned = leads && placement_.pinned(),
          .pause_left = pause_left_};
}

Message PlacementDriver::ReportFor(NodeId peer, absl::Duration now) {
  Report report;
  distances_.SetNumberAndEcho(peer, now, &report);
  report.flush = distances_.flush();
  report.cost = cost_;
  report.priority = options_.priority;
  report.applied = core_.applied();
  report.move_number = placement_.last_move().number;
  report.move_age = now - placement_.last_move().at;
  report.move_pause = placement_.last_move().pause;
  if (disks_ != nullptr) disks_->FillReport(peer, &report);
  Message message;
  message.type = MessageType::kReport;
  message.from = core_.id();
  message.to = peer;
  message.payloads.push_back(report.Encode());
  return message;
}

void PlacementDriver::UpdateDistantPeersAndLeader(absl::Duration now) {
  std::set<NodeId> distant;
  if (core_.role() == Role::kLeader) {
    const absl::Duration threshold =
        std::max(options_.distant_from, options_.distant_flushes * distances_.flush());
    for (const auto& [peer, progress] : core_.progress()) {
      const absl::Duration round_trip = distances_.ShortestRoundTrip(peer, now);
      if (round_trip >= threshold && round_trip < absl::InfiniteDuration()) distant.insert(peer);
    }
  }
  core_.SetDistant(std::move(distant));
  if (core_.role() == Role::kLeader) MaybeMove(now);
}

void PlacementDriver::MaybeMove(absl::Duration now) {
  std::vector<Placement::Voter> others;
  if (core_.membership_settled() && !core_.transferring_to()) {
    for (const auto& [peer, progress] : core_.progress()) {
      const Report* const report = distances_.ReportOf(peer, now);
      if (report != nullptr && report->room > Room::kNearlyNone &&
          core_.membership().IsVoter(peer) && progress.state == ProgressState::kReplicate &&
          report->applied >= commits_.front()) {
        others.push_back({peer, report->cost, report->priority});
      }
    }
  }
  const NodeId to = placement_.Decide({core_.id(), cost_, options_.priority}, others, now);
  if (!to || !core_.TransferLeadership(to).ok()) return;
  ++moves_;
  const Placement::Voter& target = *std::ranges::find(others, to, &Placement::Voter::id);
  LOG_INFO(
      "moving leadership to member {:x}: a write takes {:.1f} ms there and {:.1f} ms here, and its "
      "leader priority is {} against {}",
      to.value, absl::ToDoubleMilliseconds(target.cost), absl::ToDoubleMilliseconds(cost_),
      target.priority, options_.priority);
}

}  // namespace holdfast::raft
