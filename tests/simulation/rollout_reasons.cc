// Checks G10: a change is stopped only for a true reason, which its outcome names. It reads the
// outcome as an operator does, and compares it with the check-ins on the network, the timeline and
// the operator's commands. It does not know which values are harmful.
#include <algorithm>
#include <array>
#include <cstdlib>
#include <ranges>
#include <set>

#include "tests/simulation/mirror_reports.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

using Mirrors = std::function<bool(const ReportsOfMirror&)>;

// A mirror that runs has reported within this time.
constexpr absl::Duration kReportInterval = absl::Seconds(7);
constexpr int kHarmfulChangesBeforePause = 3;

bool Says(const ObservedRollout& rollout, std::string_view phrase) {
  return rollout.record.outcome.find(phrase) != std::string::npos;
}

int64_t CountMirrors(const ObservedRollout& rollout, const Mirrors& matches) {
  return std::ranges::count_if(rollout.mirrors | std::views::values, matches);
}

bool AnyReport(const ObservedRollout& rollout,
               const std::function<bool(const MirrorReport&)>& matches) {
  return CountMirrors(rollout, [&](const ReportsOfMirror& one) { return one.Any(matches); }) > 0;
}

bool WasHealthy(const ObservedRollout& rollout) {
  return rollout.world.IsHealthy(rollout.record.proposed_at, rollout.record.ended_at);
}

bool IsChosen(const ObservedRollout& rollout, const ReportsOfMirror& mirror) {
  return std::ranges::count(rollout.record.chosen, mirror.reports.front().mirror->id(),
                            &RolloutRecord::Choice::mirror) > 0;
}

// ---- Objections

bool HasObjection(const ObservedRollout& rollout) {
  using TrialReport = v1::MirrorCheckIn::Trial;
  const int64_t committed = rollout.record.committed_revision;
  const bool is_mark = Says(rollout, " marked it bad: ");
  return AnyReport(rollout, [&](const MirrorReport& report) {
    const v1::MirrorCheckIn& mirror = *report.mirror;
    if (!Says(rollout, report.request->name() + " at ")) return false;
    if (report.trial != nullptr && !report.trial->was_broken() &&
        report.trial->state() == (is_mark ? TrialReport::BAD : TrialReport::REJECTED))
      return true;
    if (committed == 0) return false;
    return is_mark ? mirror.bad_revision() >= committed
                   : mirror.rejection().first_revision() >= committed ||
                         rollout.record.changes.contains(mirror.deleted_live_key());
  });
}

// ---- Mirrors that have ended or fallen silent

// After a fault, members cannot know whether a chosen mirror has got the change, or has reported to
// a member that is gone.
bool HasDroppedOut(const ObservedRollout& rollout, const ReportsOfMirror& mirror) {
  const RolloutRecord& record = rollout.record;
  const bool is_trial = record.committed_revision == 0;
  if (!WasHealthy(rollout)) return IsChosen(rollout, mirror) || !is_trial;
  const bool had_change =
      mirror.offered_at != kNever ||
      (!is_trial && mirror.heard_at >= record.committed_at - 2 * kReportInterval);
  // The mirror may have come back while the decision was being stored.
  const bool is_silent = !mirror.Any([&](const MirrorReport& report) {
    return !report.hangs && report.at > record.ended_at - kSilenceOfLoss + kWatchLag &&
           report.at < record.ended_at - kWatchLag;
  });
  const bool has_ended = mirror.SaidFarewell() ? is_trial : is_silent;
  return had_change && (mirror.has_crashed || mirror.ReportedError() || has_ended);
}

// One loss is too many only in a second trial, or if no process of its service has taken over.
bool HasServiceWithoutSurvivor(const ObservedRollout& rollout) {
  return CountMirrors(rollout, [&](const ReportsOfMirror& lost) {
           const auto takes_over = [&](const ReportsOfMirror& other) {
             const MirrorReport& last = other.reports.back();
             return other.Service() == lost.Service() && last.IsServing() && !last.IsLast() &&
                    !last.mirror->is_idle() && !other.has_crashed &&
                    other.heard_at > rollout.record.ended_at - kReportInterval;
           };
           return HasDroppedOut(rollout, lost) && CountMirrors(rollout, takes_over) == 0;
         }) > 0;
}

bool HasTooManyDropouts(const ObservedRollout& rollout) {
  const RolloutRecord& record = rollout.record;
  const int64_t named = std::max<int64_t>(std::strtoll(record.outcome.c_str(), nullptr, 10), 1);
  std::set<uint64_t> crashes;
  AnyReport(rollout, [&](const MirrorReport& report) {
    const v1::MirrorCheckIn::Rejection& rejection = report.mirror->rejection();
    if (record.committed_revision != 0 && rejection.first_revision() >= record.committed_revision)
      crashes.insert(rejection.crash());
    return false;
  });
  crashes.erase(0);
  const int64_t dropouts = CountMirrors(
      rollout, [&](const ReportsOfMirror& one) { return HasDroppedOut(rollout, one); });
  if (named > std::max(dropouts, std::ssize(crashes))) return false;
  const int64_t exits = CountMirrors(rollout, [&](const ReportsOfMirror& one) {
    return HasDroppedOut(rollout, one) && one.SaidFarewell() && !one.ReportedError();
  });
  const int64_t losses = std::max(dropouts - exits, std::ssize(crashes));
  const int64_t chosen = std::ssize(record.chosen);
  return losses > (record.is_suspected ? 0 : 1) + chosen / 100 || exits > 2 + chosen / 10 ||
         !WasHealthy(rollout) || HasServiceWithoutSurvivor(rollout);
}

// ---- Steps without evidence

bool IsUndisturbed(const ReportsOfMirror& mirror, const RolloutRecord& record) {
  const auto has_trouble = [](const MirrorReport& report) {
    return report.IsLast() || report.hangs || report.mirror->is_broken() ||
           !report.mirror->unable().empty() ||
           report.mirror->trials_size() > (report.trial != nullptr ? 1 : 0) ||
           (report.trial != nullptr && report.trial->state() > v1::MirrorCheckIn::Trial::SERVING);
  };
  Moment heard_at = record.started_at;
  for (const MirrorReport& report : mirror.reports) {
    if (report.at - std::exchange(heard_at, report.at) > kReportInterval) return false;
  }
  return record.ended_at - heard_at <= kReportInterval && !mirror.Any(has_trouble);
}

// A healthy cluster has to commit if each step and each service has an undisturbed mirror, unless
// one that it has chosen or needs for a step `LABEL:all` is disturbed.
bool HasWaitedInVain(const ObservedRollout& rollout) {
  const RolloutRecord& record = rollout.record;
  if (!WasHealthy(rollout)) return true;
  if (record.ended_at - record.started_at < record.give_up_time - kWatchLag) return false;
  const auto has_undisturbed = [&](const Mirrors& matches) {
    return CountMirrors(rollout, [&](const ReportsOfMirror& one) {
             return matches(one) && IsUndisturbed(one, record);
           }) > 0;
  };
  std::vector<std::string> labels_of_all;
  for (size_t step = 0; step < record.steps.size(); ++step) {
    const std::string label = record.LabelOfStep(step);
    if (!has_undisturbed([&](const ReportsOfMirror& one) { return one.HasLabel(label); }))
      return true;
    if (record.steps[step].ends_with("100%")) labels_of_all.push_back(label);
  }
  return CountMirrors(rollout, [&](const ReportsOfMirror& one) {
           const auto has_label = [&](const std::string& label) { return one.HasLabel(label); };
           if (IsChosen(rollout, one) || std::ranges::any_of(labels_of_all, has_label))
             return !IsUndisturbed(one, record);
           return !has_undisturbed(
               [&](const ReportsOfMirror& other) { return other.Service() == one.Service(); });
         }) > 0;
}

bool HasNoMirror(const ObservedRollout& rollout) {
  return !WasHealthy(rollout) || !AnyReport(rollout, [&](const MirrorReport& report) {
    return report.at > rollout.record.started_at && report.at < rollout.record.ended_at - kWatchLag;
  });
}

bool HasInstanceWithoutChange(const ObservedRollout& rollout) {
  return CountMirrors(rollout, [&](const ReportsOfMirror& one) {
           const auto starts_with_change = [](const MirrorReport& report) {
             return report.mirror->is_starting() && report.IsServing();
           };
           const bool is_new = one.reports.front().at > rollout.record.started_at + kWatchLag;
           const bool lacks_change =
               is_new ? !one.Any(starts_with_change) : !one.reports.back().IsServing();
           return one.HasLabel(rollout.record.LabelOfStep(0)) &&
                  (lacks_change || !WasHealthy(rollout));
         }) > 0;
}

// ---- Recorded failures

// Returns null unless the outcome names an earlier rollout of this store.
const RolloutRecord* NamedRollout(const ObservedRollout& rollout) {
  constexpr std::string_view kWords = "in rollout ";
  const std::string& outcome = rollout.record.outcome;
  const auto found =
      rollout.all.find(std::stoll(outcome.substr(outcome.find(kWords) + kWords.size())));
  return found != rollout.all.end() && found->first < rollout.record.id ? &found->second : nullptr;
}

bool HasFailed(const RolloutRecord& record) {
  return record.end != RolloutRecord::End::kCommitted ||
         record.outcome.starts_with("it could not be reverted");
}

bool RepeatsFailure(const ObservedRollout& rollout) {
  const RolloutRecord* const earlier = NamedRollout(rollout);
  return earlier != nullptr && HasFailed(*earlier) &&
         std::ranges::includes(rollout.record.differences, earlier->differences);
}

bool RepeatsHaltedValue(const ObservedRollout& rollout) {
  const RolloutRecord* const earlier = NamedRollout(rollout);
  const DesiredValues& own = rollout.record.differences;
  return earlier != nullptr && HasFailed(*earlier) &&
         std::ranges::find_first_of(own, earlier->changes) != own.end() &&
         ObservedRollout{rollout.world, rollout.timeline, rollout.all, *earlier, {}}.FollowsCommand(
             {"halt"});
}

bool FollowsSeriesOfFailures(const ObservedRollout& rollout) {
  return std::ranges::count_if(rollout.all | std::views::values, [&](const RolloutRecord& earlier) {
           return earlier.id < rollout.record.id && HasFailed(earlier) &&
                  std::ranges::equal(earlier.differences | std::views::keys,
                                     rollout.record.differences | std::views::keys);
         }) >= kHarmfulChangesBeforePause;
}

// ---- Commands, and refusals by the store

bool WasHalted(const ObservedRollout& rollout) { return rollout.FollowsCommand({"halt"}); }

bool WasOverruled(const ObservedRollout& rollout) {
  return rollout.FollowsCommand({"--push", "push", "rollback", "undo"});
}

bool HasChangedKey(const ObservedRollout& rollout) {
  const RolloutRecord& record = rollout.record;
  return std::ranges::any_of(record.changes, [&](const auto& change) {
    const Version* const version = rollout.timeline.Find(change.first, record.ended_revision);
    return version != nullptr && version->revision > record.id;
  });
}

bool IsTakenBack(const ObservedRollout& rollout) {
  return IsCancelledByLaterProposal(rollout.record, rollout.all, rollout.timeline);
}

bool HasCredentials(const ObservedRollout& rollout) {
  return AnyReport(rollout,
                   [](const MirrorReport& report) { return report.mirror->holds_revocations(); });
}

bool LacksSpace(const ObservedRollout& rollout) {
  return rollout.world.MayLackSpace(rollout.record.proposed_at - kHealingTime,
                                    rollout.record.ended_at);
}

bool WasRestored(const ObservedRollout& rollout) {
  return rollout.world.cluster.stores().size() > 1;
}

struct NamedReason {
  std::string_view phrase;
  std::string_view kind;
  bool (*is_true)(const ObservedRollout&);
};

// The first phrase that the outcome contains applies.
constexpr auto kNamedReasons = std::to_array<NamedReason>({
    {"it waited ", "a step without evidence", HasWaitedInVain},
    {"no mirror holds its keys", "a step without evidence", HasNoMirror},
    {"its check does not count", "a step without evidence", HasInstanceWithoutChange},
    {" rejected it: ", "an objection", HasObjection},
    {" marked it bad: ", "an objection", HasObjection},
    {" went silent after getting the change", "losses", HasTooManyDropouts},
    {" crashed while it had the change", "losses", HasTooManyDropouts},
    {" ended with an error", "losses", HasTooManyDropouts},
    {" stopped soon after getting the change", "exits", HasTooManyDropouts},
    {" has stopped since the rollout began", "exits", HasTooManyDropouts},
    {"the same change has failed in rollout ", "recorded failures", RepeatsFailure},
    {"a value that was stopped in rollout ", "recorded failures", RepeatsHaltedValue},
    {"the last changes of these keys", "recorded failures", FollowsSeriesOfFailures},
    {"stopped by ", "a command", WasHalted},
    {"overruled by ", "a command", WasOverruled},
    {" was changed", "a command", HasChangedKey},
    {" takes back its change", "a command", IsTakenBack},
    {" as credentials", "a refusal by the store", HasCredentials},
    {"out of space", "a refusal by the store", LacksSpace},
    {"the store was restored", "a refusal by the store", WasRestored},
});

const NamedReason* FindReason(const std::string& outcome) {
  return std::ranges::find_if(kNamedReasons, [&](const NamedReason& one) {
    return outcome.find(one.phrase) != std::string::npos;
  });
}

}  // namespace

std::string_view KindOfReason(const std::string& outcome) {
  const NamedReason* const reason = FindReason(outcome);
  return reason != kNamedReasons.end() ? reason->kind : "no reason";
}

void CheckReason(const ObservedRollout& rollout) {
  const RolloutRecord& record = rollout.record;
  if (!record.WasStopped()) return;
  const NamedReason* const reason = FindReason(record.outcome);
  if (!Judge<"G10/outcome-names-no-reason">().Expect(reason != kNamedReasons.end(),
                                                     "rollout {}: {}", record.id, record.outcome))
    return;
  Count(fmt::format("rollouts that were stopped for {}", reason->kind));
  const bool needs_history = reason->kind == "recorded failures" && rollout.timeline.HasGaps();
  Judge<"G10/reason-is-untrue">()
      .Unless(needs_history, kHistoryUnknown)
      .Expect(reason->is_true(rollout), "rollout {}: {}", record.id, record.outcome);
}

}  // namespace holdfast::simulation
