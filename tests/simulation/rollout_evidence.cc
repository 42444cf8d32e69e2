// Checks G9: a change needs evidence, and an objection stops it. It uses only the check-ins on the
// network and the rollout's record, and does not know which values are harmful.
#include <algorithm>
#include <set>
#include <utility>

#include "tests/simulation/mirror_reports.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

using TrialReport = v1::MirrorCheckIn::Trial;

// The network delays reports by different times, so their intervals are only this exact.
constexpr absl::Duration kIntervalError = absl::Milliseconds(500);
// A healthy cluster acts on a report within this time.
constexpr absl::Duration kDecisionTime = absl::Seconds(4);
// A process that ends in order at this age or less may be a job, of which one run counts.
constexpr absl::Duration kJobAgeMax = absl::Seconds(20);

constexpr std::string_view kCommandDecides = "a command has ended a step, or committed it";

bool IsCheck(const std::string& step) { return step.starts_with("check="); }

bool IsDecidedByCommand(const ObservedRollout& rollout) {
  return (rollout.record.hurried || rollout.record.outcome.starts_with("pushed")) &&
         rollout.FollowsCommand({"next", "push"});
}

// Returns whether mirrors with this label have served the change for the step time, one after the
// other, or one run of a job has had it that long before the commit.
bool HasServedStepTime(const ObservedRollout& rollout, const std::string& label) {
  const RolloutRecord& record = rollout.record;
  const absl::Duration needed = record.step_time - kIntervalError;
  std::vector<std::pair<Moment, Moment>> intervals;
  for (const auto& [id, mirror] : rollout.mirrors) {
    for (const MirrorReport& report : mirror.reports) {
      if (!mirror.HasLabel(label) || !report.IsServing() || report.at > record.committed_at)
        continue;
      const Moment since = intervals.emplace_back(report.at - report.TimeServed(), report.at).first;
      if (report.request->leaving() && absl::Milliseconds(report.mirror->up_ms()) <= kJobAgeMax &&
          record.committed_at - since >= needed)
        return true;
    }
  }
  std::ranges::sort(intervals);
  absl::Duration total;
  Moment counted_to = -kNever;
  for (const auto& [from, to] : intervals) {
    if (to > counted_to) total += to - std::max(from, std::exchange(counted_to, to));
  }
  return total >= needed;
}

// Returns whether a mirror that this step has added served the step time, or had to be replaced.
bool HasWaitedForItsMirrors(const ObservedRollout& rollout, size_t first) {
  const RolloutRecord& record = rollout.record;
  return std::any_of(
      record.chosen.begin() + static_cast<ptrdiff_t>(first), record.chosen.end(),
      [&](const RolloutRecord::Choice& choice) {
        const MirrorReport* last = nullptr;
        if (!rollout.mirrors.contains(choice.mirror)) return true;
        for (const MirrorReport& report : rollout.mirrors.at(choice.mirror).reports) {
          if (report.response == nullptr ||
              report.response->revision() >= record.committed_revision)
            continue;
          if (report.TimeServed() >= record.step_time) return true;
          last = &report;
        }
        return last == nullptr || !last->IsServing() || last->IsLast() || last->hangs ||
               last->at < record.committed_at - kSilenceOfLoss / 3 ||
               !rollout.world.IsHealthy(choice.at, record.committed_at);
      });
}

// Returns when the check began and when it passed, or kNever twice.
std::pair<Moment, Moment> RunOfCheck(const ObservedRollout& rollout, const std::string& label) {
  for (const auto& [id, mirror] : rollout.mirrors) {
    Moment began = kNever;
    for (const MirrorReport& report : mirror.reports) {
      if (!mirror.HasLabel(label) || report.at > rollout.record.committed_at) break;
      if (report.IsServing()) return {began, report.at - report.TimeServed()};
      if (report.gets_change) began = report.at;
    }
  }
  return {kNever, kNever};
}

// A process cannot be read until its client is open.
bool ServesOldData(const ReportsOfMirror& mirror, Moment from, Moment to) {
  Moment starting_until = -kNever;
  for (const MirrorReport& report : mirror.reports) {
    if (report.mirror->is_starting()) starting_until = report.at;
  }
  return mirror.Any([&](const MirrorReport& report) {
    return report.at > std::max(from, starting_until) && report.at < to && !report.IsServing();
  });
}

void CheckRequiredCheck(const ObservedRollout& rollout, size_t step, bool is_decided) {
  const RolloutRecord& record = rollout.record;
  const auto [began, passed] = RunOfCheck(rollout, record.LabelOfStep(step));
  Judge<"G9/commit-lacks-check">()
      .Unless(is_decided, kCommandDecides)
      .Expect(passed != kNever, "rollout {} was committed without {}", record.id,
              record.steps[step]);
  for (size_t earlier = 0; earlier < step; ++earlier) {
    if (!record.steps[earlier].ends_with(":100%")) continue;
    for (const auto& [id, mirror] : rollout.mirrors) {
      if (!mirror.HasLabel(record.LabelOfStep(earlier))) continue;
      Judge<"G9/check-meets-old-data">()
          .Unless(is_decided, kCommandDecides)
          .Expect(!ServesOldData(mirror, began, passed),
                  "{} lacked the change of rollout {} during its check", mirror.client().name(),
                  record.id);
    }
  }
}

void CheckCommit(const ObservedRollout& rollout) {
  const RolloutRecord& record = rollout.record;
  const bool is_decided = IsDecidedByCommand(rollout);
  const Case evidence = Judge<"G9/commit-lacks-evidence">().Unless(is_decided, kCommandDecides);
  for (size_t step = 0; step < record.steps.size(); ++step) {
    if (IsCheck(record.steps[step])) {
      CheckRequiredCheck(rollout, step, is_decided);
      continue;
    }
    const auto first = record.first_of_step.find(step);
    evidence.Expect(
        HasServedStepTime(rollout, record.LabelOfStep(step)) &&
            (first == record.first_of_step.end() || HasWaitedForItsMirrors(rollout, first->second)),
        "rollout {} was committed before mirrors had served its step {}", record.id,
        record.steps[step]);
  }
}

// Counts the mirrors that had the change and were lost before `time`, and that cannot have been
// lost together.
int64_t CountSeparateLosses(const ObservedRollout& rollout, Moment time) {
  std::vector<const ReportsOfMirror*> separate;
  for (const auto& [id, mirror] : rollout.mirrors) {
    const bool has_ended = mirror.ReportedError()
                               ? mirror.heard_at < time
                               : !mirror.SaidFarewell() && mirror.heard_at + kSilenceOfLoss < time;
    const MirrorReport& last = mirror.reports.back();
    if (!has_ended || (!last.IsServing() && !last.gets_change)) continue;
    const auto shares_accident = [&mirror = mirror](const ReportsOfMirror* other) {
      return other->client().machine() == mirror.client().machine() &&
             absl::AbsDuration(other->heard_at - mirror.heard_at) <= kSilenceOfLoss / 2;
    };
    if (std::ranges::none_of(separate, shares_accident)) separate.push_back(&mirror);
  }
  return std::ssize(separate);
}

void CheckOffers(const ObservedRollout& rollout) {
  const RolloutRecord& record = rollout.record;
  for (const auto& [id, mirror] : rollout.mirrors) {
    if (mirror.offered_at == kNever) continue;
    const auto choice = std::ranges::find(record.chosen, id, &RolloutRecord::Choice::mirror);
    if (!Judge<"G9/unchosen-mirror-gets-change">().Expect(
            choice != record.chosen.end(), "{} in rollout {}", mirror.client().name(), record.id))
      continue;
    const int64_t losses =
        CountSeparateLosses(rollout, std::min(choice->at, mirror.offered_at) - kDecisionTime);
    Judge<"G9/trial-goes-on-after-losses">().Expect(losses <= 1 + std::ssize(record.chosen) / 100,
                                                    "{} got rollout {} after {} separate losses",
                                                    mirror.client().name(), record.id, losses);
  }
}

// `has_worked` is whether a mirror of its service had reported no problem before the commit.
bool IsObjection(const MirrorReport& report, const RolloutRecord& record, bool has_worked) {
  if (report.hangs || report.response == nullptr) return false;
  if (const TrialReport* const trial = report.trial; trial != nullptr && !trial->was_broken()) {
    if (trial->state() == TrialReport::REJECTED || trial->state() == TrialReport::BAD) return true;
  }
  const int64_t committed = record.committed_revision;
  if (committed == 0 || !has_worked) return false;
  const v1::MirrorCheckIn::Rejection& rejection = report.mirror->rejection();
  const bool is_refusal =
      rejection.kind() == v1::MirrorCheckIn::Rejection::OTHER ||
      (rejection.kind() == v1::MirrorCheckIn::Rejection::GUARD && !record.accept);
  return report.mirror->bad_revision() >= committed ||
         (is_refusal && rejection.first_revision() >= committed &&
          report.mirror->revision() >= record.id && report.mirror->revision() < committed);
}

// A mirror repeats its objection, so it counts from the first time that the cluster is healthy.
void CheckObjections(const ObservedRollout& rollout) {
  const RolloutRecord& record = rollout.record;
  const auto works_before_commit = [&](const MirrorReport& report) {
    return report.response != nullptr && !report.mirror->is_broken() &&
           report.response->revision() < record.committed_revision;
  };
  std::set<std::pair<std::string, std::string>> working;
  for (const auto& [id, mirror] : rollout.mirrors) {
    if (mirror.Any(works_before_commit)) working.insert(mirror.Service());
  }
  for (const auto& [id, mirror] : rollout.mirrors) {
    const bool has_worked = working.contains(mirror.Service());
    for (const MirrorReport& report : mirror.reports) {
      if (!IsObjection(report, record, has_worked)) continue;
      const Moment due = report.at + kDecisionTime;
      // An objection in the last moment may cross the commit, or the end of the watch.
      const bool is_committed_anyway =
          record.committed_revision != 0 && record.committed_at > report.at + 2 * kWatchLag;
      Judge<"G9/objection-is-ignored">()
          .Unless(!rollout.world.IsHealthy(report.at, due), kDuringFault)
          .Expect(record.ended_at <= due && !is_committed_anyway, "{} objected to rollout {} at {}",
                  mirror.client().name(), record.id, SecondsText(report.at));
    }
  }
}

}  // namespace

void CheckEvidence(const ObservedRollout& rollout) {
  if (rollout.record.committed_revision != 0) CheckCommit(rollout);
  CheckOffers(rollout);
  CheckObjections(rollout);
}

}  // namespace holdfast::simulation
