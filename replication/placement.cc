#include "replication/placement.h"

#include <algorithm>
#include <utility>

namespace holdfast::raft {

bool Placement::IsSlow(absl::Duration cost, absl::Duration best) const {
  return cost > 2 * best && cost >= best + options_.margin;
}

// A voter that is neither quick nor slow neither gains nor loses leadership, so noise causes no
// moves.
bool Placement::IsQuick(absl::Duration cost, absl::Duration best) const {
  return cost < absl::InfiniteDuration() &&
         cost <= std::max(1.5 * best, best + options_.margin / 2);
}

NodeId Placement::Decide(const Voter& leader, std::span<const Voter> others, absl::Duration now) {
  absl::Duration best = leader.cost;
  for (const Voter& other : others) best = std::min(best, other.cost);
  bool slow = IsSlow(leader.cost, best);
  if (pinned_cost_.has_value()) {
    pinned_cost_ = std::min(*pinned_cost_, leader.cost);
    slow = slow && IsSlow(leader.cost, *pinned_cost_);
  }

  const std::map<NodeId, absl::Duration> before = std::exchange(qualified_since_, {});
  const Voter* target = nullptr;
  bool due = false;
  for (const Voter& other : others) {
    const bool preferred = !pinned_cost_.has_value() && other.priority > leader.priority;
    if (!IsQuick(other.cost, best) || !(slow || preferred)) continue;
    const auto known = before.find(other.id);
    const absl::Duration since = known == before.end() ? now : known->second;
    qualified_since_[other.id] = since;
    due = due || now - since >= options_.qualify_time;
    // Also consider voters that have qualified for half of the time. A better voter that qualified
    // a little later would otherwise have to wait for the end of the pause.
    if (now - since < options_.qualify_time / 2) continue;
    if (target == nullptr || other.priority > target->priority ||
        (other.priority == target->priority && other.cost < target->cost)) {
      target = &other;
    }
  }
  if (!due || PauseLeft(now) > absl::ZeroDuration()) return {};
  RecordMove(now);
  return target->id;
}

absl::Duration Placement::PauseLeft(absl::Duration now) const {
  if (last_move_.number == 0) return absl::ZeroDuration();
  return std::max(last_move_.at + last_move_.pause - now, absl::ZeroDuration());
}

void Placement::RecordMove(absl::Duration now) {
  const absl::Duration forgotten_at =
      last_move_.at + last_move_.pause + kRepeatsWithinPauses * options_.first_pause;
  const bool repeats = last_move_.number > 0 && now < forgotten_at;
  last_move_ = {.number = last_move_.number + 1,
                .at = now,
                .pause = repeats ? std::min(2 * last_move_.pause, options_.longest_pause)
                                 : options_.first_pause};
}

void Placement::Pin(absl::Duration cost) {
  pinned_cost_ = cost;
  qualified_since_.clear();
}

void Placement::Reset() {
  pinned_cost_.reset();
  qualified_since_.clear();
}

void Placement::OnReportedMove(const Move& move) {
  if (move.number <= last_move_.number) return;
  last_move_ = move;
  last_move_.pause = std::min(move.pause, options_.longest_pause);
}

}  // namespace holdfast::raft
