#include "server/rollouts/trial_decision.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <tuple>
#include <utility>
#include <vector>

#include "base/user_text.h"
#include "protocol/labels.h"
#include "server/rollouts/fleet_status.h"
#include "server/rollouts/rules.h"
#include "server/rollouts/timing.h"

namespace holdfast::server {
namespace {

using CensusReport = v1::Census::Mirror;
using Mirror = FleetStatus::Mirror;
using Group = FleetStatus::Group;
using Action = RolloutDecision::Action;

// The most kinds of mirror that are on trial at once. Once more kinds than this have passed, their
// number is the limit. This matters if every process has a name of its own.
constexpr int64_t kKindsAtOnce = 8;

// Returns a pseudo-random rank that differs for each rollout, so that the same processes are not
// always the ones at risk.
uint64_t RandomRankOf(uint64_t mirror, int64_t rollout) {
  uint64_t x = mirror ^ (static_cast<uint64_t>(rollout) * 0x9e3779b97f4a7c15);
  x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9;
  x = (x ^ (x >> 27)) * 0x94d049bb133111eb;
  return x ^ (x >> 31);
}

class TrialEvaluator {
 public:
  TrialEvaluator(const v1::Rollout& rollout, const ControllerRound& round,
                 const ControllerMemory& memory)
      : rollout_(rollout),
        now_(round.now),
        memory_(memory),
        fleet_(rollout, memory, round.now),
        steps_(ParseSteps(rollout.rule().steps()).value_or(std::vector<RolloutStep>())),
        step_time_(absl::Milliseconds(rollout.rule().step_ms())),
        give_up_after_(absl::Milliseconds(rollout.rule().give_up_ms())),
        tolerated_(rollout.rule().tolerate()),
        canaries_first_(std::ranges::none_of(
            steps_, [](const RolloutStep& step) { return step.label == protocol::kCanaryLabel; })),
        chosen_(rollout.chosen().begin(), rollout.chosen().end()) {
    decision_.next = rollout;
  }

  RolloutDecision Run() && {
    CountMirrors();
    if (!HaltsForFailures() && now_ - memory_.since >= kFirstCheckInsWithin) Advance();
    return std::move(decision_);
  }

 private:
  enum class KindStatus { kPassed, kNotNeeded, kWaiting, kNeedsMirror };
  // The state of the trial for one kind of mirror.
  struct Kind {
    Group candidates;  // Able to try the change, and not chosen yet.
    Group on_trial;
    Group lost;
    Group quit;  // Long-running mirrors that have exited in an orderly way during their step.
    int64_t vanished = 0;  // Mirrors that became unreachable together with their member.
    // A chosen mirror that can try the change once its short quarantine has ended.
    const Mirror* quarantined = nullptr;
    bool has_passed = false;
  };

  const RolloutStep& step() const { return steps_[static_cast<size_t>(next_.step())]; }
  bool HasStep() const { return std::cmp_less(next_.step(), steps_.size()); }
  bool IsChosen(const Mirror& mirror) const { return chosen_.contains(mirror.report.id()); }
  // Returns true for a chosen mirror that has not dropped out, even if it has not checked in yet.
  bool IsOnTrial(uint64_t id) const;
  bool IsLoss(const Mirror& mirror) const {
    return IsChosen(mirror) &&
           (mirror.report.state() == CensusReport::CRASHED ||
            (mirror.report.state() != CensusReport::UNABLE && fleet_.IsLost(mirror)));
  }
  bool HasQuit(const Mirror& mirror) const {
    return IsChosen(mirror) && mirror.report.state() == CensusReport::LEFT &&
           absl::Milliseconds(mirror.report.served_ms()) < step_time_;
  }
  bool IsRequiredCheck(const Mirror& mirror) const;
  bool CountsForStep(const Mirror& mirror) const;
  // Returns how much longer the mirror has to serve the change, or to survive after its first use
  // of it.
  absl::Duration TimeLeftOf(const CensusReport& report) const;

  void CountMirrors();
  bool HaltsForFailures();
  void Halt(std::string why, ChangeFault fault);
  // A change from plain writes counts as failed at once, because the job that wrote it cannot be
  // asked whether it wants another try (Rollout S13).
  void HaltForLoss(const Group& lost) {
    Halt(LossText(lost), rollout_.plain() ? ChangeFault::kFailed : ChangeFault::kSuspected);
  }
  void Advance();
  absl::Duration TimeToGiveUp() const;
  // Each of these returns whether its part of the step is done.
  bool RunStep();
  bool TryOnCanaries();
  bool ChooseForStep();
  bool TryOnEachKind();
  bool AwaitStep(bool may_replace);
  bool HaveServed(const std::vector<uint64_t>& ids, absl::Duration time);
  bool WaitForMirrors();

  Kind Assess(const Group& mirrors) const;
  KindStatus StatusOf(const Kind& kind);
  std::string Caveat() const;
  // Adds up to `count` of the candidates to the chosen mirrors. Returns false if it added none.
  bool Choose(int64_t count, Group candidates, bool youngest_first = false);
  template <class Fits>
  Group Candidates(Fits fits) const;
  bool ChooseInStep(int64_t count) {
    return Choose(count, Candidates([this](const Mirror& one) { return CountsForStep(one); }));
  }

  const v1::Rollout& rollout_;
  const absl::Duration now_;
  const ControllerMemory& memory_;
  const FleetStatus fleet_;
  const std::vector<RolloutStep> steps_;
  const absl::Duration step_time_;
  const absl::Duration give_up_after_;
  const int64_t tolerated_;
  const bool canaries_first_;  // True unless the rule has its own step for canaries.
  std::set<uint64_t> chosen_;
  RolloutDecision decision_;
  v1::Rollout& next_ = decision_.next;
  v1::RolloutProgress& progress_ = decision_.progress;

  Group losses_;
  Group quits_;                           // The early exits of the kind that has the most.
  const CensusReport* unable_ = nullptr;  // One of the mirrors that cannot try the change.
  bool only_canaries_ = true;
};

bool TrialEvaluator::IsOnTrial(uint64_t id) const {
  const Mirror* const mirror = fleet_.Find(id);
  if (mirror == nullptr) return now_ - memory_.since <= kMirrorLostAfter;
  if (mirror->report.state() > CensusReport::SERVING || fleet_.IsLost(*mirror)) return false;
  // A mirror that became unreachable together with its member is replaced, but does not count
  // against the change.
  return fleet_.IsOverdue(*mirror) || fleet_.TimeSinceReport(*mirror) <= kMirrorLostAfter;
}

bool TrialEvaluator::IsRequiredCheck(const Mirror& mirror) const {
  for (size_t i = 0; mirror.report.canary() && i < steps_.size(); ++i) {
    if (steps_[i].label == protocol::kCheckLabel && ((mirror.report.steps() >> i) & 1) != 0)
      return true;
  }
  return false;
}

bool TrialEvaluator::CountsForStep(const Mirror& mirror) const {
  if (!HasStep()) return true;
  if (step().label != protocol::kCheckLabel && IsRequiredCheck(mirror)) return false;
  // A canary, which only runs a check, cannot stand in for a process that uses the data.
  if (canaries_first_ && step().label.empty() && mirror.report.canary() && !only_canaries_)
    return false;
  return ((mirror.report.steps() >> next_.step()) & 1) != 0;
}

absl::Duration TrialEvaluator::TimeLeftOf(const CensusReport& report) const {
  const absl::Duration left = step_time_ - absl::Milliseconds(report.served_ms());
  if (!report.has_used_ms()) return left;
  return std::max(left, step_time_ / 2 - absl::Milliseconds(report.used_ms()));
}

void TrialEvaluator::CountMirrors() {
  Group all_quits;
  for (const auto& [id, mirror] : memory_.mirrors) {
    if (IsLoss(mirror)) losses_.push_back(&mirror);
    if (HasQuit(mirror)) all_quits.push_back(&mirror);
    if (fleet_.CanTry(mirror) && !mirror.report.canary()) only_canaries_ = false;
    const bool is_unable = fleet_.IsAlive(mirror) && !fleet_.CanTry(mirror);
    if (is_unable && (unable_ == nullptr || unable_->who().empty())) unable_ = &mirror.report;
  }
  for (const auto& [id, mirrors] : fleet_.kinds()) {
    Group quits;
    std::ranges::copy_if(mirrors, std::back_inserter(quits), [this](const Mirror* mirror) {
      return HasQuit(*mirror) && (!mirror->report.is_new() || fleet_.IsLongRunning(*mirror));
    });
    if (quits.size() > quits_.size()) quits_ = std::move(quits);
  }
  fleet_.FillProgress({fleet_.objectors(), losses_, all_quits}, &progress_);
  const int64_t crashed = std::ranges::count_if(losses_, [](const Mirror* mirror) {
    return mirror->report.state() == CensusReport::CRASHED;
  });
  progress_.set_failed(std::ssize(fleet_.objectors()) + crashed);
  progress_.set_silent(std::ssize(losses_) - crashed);
  progress_.set_steps(static_cast<int32_t>(steps_.size()));
  if (HasStep()) progress_.set_step(step().ToString());
  if (HasStep() && step().is_approval) {
    progress_.set_awaits_approval(true);
    progress_.set_waiting_for("an approval");
  }
}

// Whatever the reason for the halt, a lost mirror is remembered, and a second loss is not treated
// as an accident (Rollout S13).
void TrialEvaluator::Halt(std::string why, ChangeFault fault) {
  const bool misses_one = std::ranges::any_of(memory_.mirrors, [this](const auto& entry) {
    return IsChosen(entry.second) && entry.second.report.state() != CensusReport::UNABLE &&
           fleet_.IsOverdue(entry.second);
  });
  if (fault == ChangeFault::kNone && (misses_one || !losses_.empty()))
    fault = ChangeFault::kSuspected;
  if (fault == ChangeFault::kSuspected && rollout_.is_suspected()) fault = ChangeFault::kFailed;
  decision_.action = Action::kHalt;
  decision_.why = std::move(why);
  decision_.fault = fault;
}

bool TrialEvaluator::HaltsForFailures() {
  const int64_t accidents = (rollout_.is_suspected() ? 0 : 1) + std::ssize(chosen_) / 100;
  if (steps_.empty()) {
    Halt("this release does not understand its steps", ChangeFault::kNone);
  } else if (!memory_.credential_prefixes.empty()) {
    Halt(CredentialPrefixMessage(*memory_.credential_prefixes.begin()), ChangeFault::kNone);
  } else if (std::ssize(fleet_.objectors()) > tolerated_) {
    Halt(fleet_.ObjectionText(), ChangeFault::kFailed);
  } else if (CountClients(losses_) > tolerated_ + accidents) {
    Halt(LossText(losses_), ChangeFault::kFailed);
  } else if (std::ssize(quits_) > tolerated_ + 2 + std::ssize(chosen_) / 10) {
    // The change may also cause a process to exit in an orderly way.
    const std::string& who = quits_.front()->report.who();
    Halt(fmt::format("{} stopped soon after getting the change, perhaps because of it{}",
                     MirrorsText(std::ssize(quits_)), who.empty() ? "" : ": " + who + ", ..."),
         ChangeFault::kSuspected);
  }
  return decision_.action == Action::kHalt;
}

void TrialEvaluator::Advance() {
  while (HasStep() && RunStep()) {
    next_.set_step(next_.step() + 1);
    next_.clear_step_first();
  }
  if (!HasStep() && TryOnCanaries() && TryOnEachKind()) {
    decision_.action = Action::kCommit;
    decision_.why = Caveat();
  }
  if (decision_.action != Action::kWait) return;
  if (next_.step() != rollout_.step() || next_.chosen_size() != rollout_.chosen_size() ||
      next_.has_step_first() != rollout_.has_step_first()) {
    decision_.action = Action::kUpdate;
    return;
  }
  if (HasStep() && step().is_approval) return;
  if (now_ - std::max(memory_.phase_since, memory_.since) <= TimeToGiveUp()) return;
  Halt(fmt::format("it waited {} for {}", absl::FormatDuration(give_up_after_),
                   progress_.waiting_for().empty() ? "its mirrors to stay up for the step time"
                                                   : progress_.waiting_for()),
       ChangeFault::kNone);
}

// The rule limits how long a step waits for mirrors. The time in which they serve the change comes
// on top, and so does the time to recover from an accident and to try the change again.
absl::Duration TrialEvaluator::TimeToGiveUp() const {
  if (!rollout_.has_step_first() && HasStep()) return give_up_after_;
  const bool all_are_unable = std::ranges::all_of(chosen_, [this](uint64_t id) {
    const Mirror* const mirror = fleet_.Find(id);
    return mirror != nullptr && mirror->report.state() == CensusReport::UNABLE &&
           !mirror->report.in_short_quarantine();
  });
  const absl::Duration one_trial = 2 * step_time_;
  return give_up_after_ + one_trial +
         (all_are_unable ? absl::ZeroDuration() : kAccidentDelayMax + one_trial);
}

bool TrialEvaluator::RunStep() {
  if (!TryOnCanaries() || step().is_approval) return false;
  const bool has_chosen = ChooseForStep();
  if (!next_.has_step_first()) return false;
  const int chosen_before = next_.chosen_size();
  const bool kinds_have_passed = TryOnEachKind();
  if (!has_chosen || next_.chosen_size() != chosen_before || decision_.action == Action::kHalt)
    return false;
  // A kind that has not passed chooses its own replacements.
  return AwaitStep(/*may_replace=*/kinds_have_passed) && kinds_have_passed;
}

// This runs before each step and before the commit, so that a canary that appears late is not left
// out.
bool TrialEvaluator::TryOnCanaries() {
  if (!canaries_first_ || next_.has_step_first()) return true;
  const auto goes_first = [this](const Mirror& mirror) {
    return mirror.report.canary() && !IsRequiredCheck(mirror);
  };
  if (Choose(INT64_MAX, Candidates(goes_first))) return false;
  const auto has_failed = [](const CensusReport& report) {
    return report.state() >= CensusReport::REJECTED;
  };
  std::vector<uint64_t> chosen;
  const CensusReport* known = nullptr;
  bool one_has_passed = false;
  for (const auto& [id, mirror] : memory_.mirrors) {
    if (!goes_first(mirror)) continue;
    if (known == nullptr || !has_failed(*known)) known = &mirror.report;
    if (chosen_.contains(id)) chosen.push_back(id);
    one_has_passed |=
        mirror.report.state() == CensusReport::SERVING || mirror.report.served_ms() > 0;
  }
  if (!HaveServed(chosen, absl::ZeroDuration())) return false;
  if (known == nullptr || one_has_passed) return true;
  if (has_failed(*known)) {
    Halt(DescribeMirror(*known),
         known->state() == CensusReport::CRASHED ? ChangeFault::kSuspected : ChangeFault::kFailed);
  }
  progress_.set_waiting_for(
      fmt::format("a canary to accept the change ({})", DescribeMirror(*known)));
  return false;
}

bool TrialEvaluator::ChooseForStep() {
  if (next_.has_step_first()) return true;
  int64_t mirrors = 0;
  int64_t on_trial = 0;
  for (const auto& [id, mirror] : memory_.mirrors) {
    if (!fleet_.CanTry(mirror) || !CountsForStep(mirror)) continue;
    ++mirrors;
    on_trial += chosen_.contains(id) ? 1 : 0;
  }
  if (mirrors == 0) return WaitForMirrors();
  next_.set_step_first(next_.chosen_size());
  return !ChooseInStep(step().Target(mirrors) - on_trial);
}

// Tries the change on one mirror of each kind (Rollout G7). During a step, it considers the mirrors
// with the step's label. After the last step, it considers all.
bool TrialEvaluator::TryOnEachKind() {
  if (rollout_.hurried()) return true;
  std::vector<Kind> untried;
  int64_t passed = 0;
  int64_t waiting = 0;
  for (const auto& [id, mirrors] : fleet_.kinds()) {
    Kind kind = Assess(mirrors);
    const KindStatus kind_status = StatusOf(kind);
    passed += kind_status == KindStatus::kPassed ? 1 : 0;
    waiting += kind_status == KindStatus::kWaiting ? 1 : 0;
    if (kind_status == KindStatus::kNeedsMirror) untried.push_back(std::move(kind));
  }
  for (Kind& kind : untried) {
    if (waiting++ >= std::max(kKindsAtOnce, passed)) break;
    // During a deployment, the youngest process is the one that will keep running.
    Choose(1, std::move(kind.candidates), /*youngest_first=*/!kind.quit.empty());
  }
  return waiting == 0 && decision_.action != Action::kHalt;
}

TrialEvaluator::Kind TrialEvaluator::Assess(const Group& mirrors) const {
  Kind kind;
  for (const Mirror* const mirror : mirrors) {
    if (!IsChosen(*mirror)) {
      if (fleet_.CanTry(*mirror) && CountsForStep(*mirror)) kind.candidates.push_back(mirror);
      continue;
    }
    const bool is_on_trial = IsOnTrial(mirror->report.id());
    if (is_on_trial) kind.on_trial.push_back(mirror);
    if (mirror->report.in_short_quarantine() && fleet_.IsAlive(*mirror)) kind.quarantined = mirror;
    if (IsLoss(*mirror)) {
      kind.lost.push_back(mirror);
    } else if (!is_on_trial && mirror->report.state() <= CensusReport::SERVING) {
      ++kind.vanished;
    }
    if (HasQuit(*mirror) && fleet_.IsLongRunning(*mirror)) kind.quit.push_back(mirror);
    const bool has_survived = mirror->report.state() == CensusReport::LEFT
                                  ? !HasQuit(*mirror)
                                  : is_on_trial && fleet_.IsAlive(*mirror) &&
                                        TimeLeftOf(mirror->report) <= absl::ZeroDuration();
    kind.has_passed |= has_survived;
  }
  return kind;
}

TrialEvaluator::KindStatus TrialEvaluator::StatusOf(const Kind& kind) {
  if (kind.has_passed) return KindStatus::kPassed;
  if (!kind.on_trial.empty()) {
    const Mirror& mirror = *kind.on_trial.front();
    if (HaveServed({mirror.report.id()}, step_time_)) {
      progress_.set_left_ms(
          std::max(progress_.left_ms(), absl::ToInt64Milliseconds(TimeLeftOf(mirror.report))));
    }
    return KindStatus::kWaiting;
  }
  // No other mirror is chosen meanwhile, because all of them could then get the change at once.
  if (kind.quarantined != nullptr) {
    progress_.set_waiting_for(
        fmt::format("the end of a quarantine ({})", DescribeMirror(kind.quarantined->report)));
    return KindStatus::kWaiting;
  }
  // They may have crashed on the change too, so no further process is put at risk.
  if (kind.vanished > 0 && kind.vanished + std::ssize(kind.lost) > tolerated_ + 1) {
    progress_.set_waiting_for("chosen mirrors whose member does not respond");
    return KindStatus::kWaiting;
  }
  const bool has_dropout = !kind.lost.empty() || !kind.quit.empty();
  const auto may_be_chosen = [&](const Mirror* mirror) {
    return has_dropout || fleet_.IsLongRunning(*mirror);
  };
  if (std::ranges::any_of(kind.candidates, may_be_chosen)) return KindStatus::kNeedsMirror;
  if (!has_dropout) {
    // The rollout waits until it is known whether a young process is a service or a short job.
    const bool may_be_service = std::ranges::any_of(
        kind.candidates, [](const Mirror* mirror) { return !mirror->report.is_new(); });
    if (!may_be_service) return KindStatus::kNotNeeded;
    progress_.set_waiting_for("processes that have only just started");
    return KindStatus::kWaiting;
  }
  // The restarted process may still check in. One that has reported the crash would already be a
  // candidate (Rollout G3).
  for (const Group* const dropouts : {&kind.lost, &kind.quit}) {
    for (const Mirror* const mirror : *dropouts) {
      if (mirror->report.state() == CensusReport::CRASHED ||
          fleet_.TimeSinceReport(*mirror) >= std::min(kRestartWithin, give_up_after_)) {
        continue;
      }
      progress_.set_waiting_for(
          fmt::format("a process to restart ({})", DescribeMirror(mirror->report)));
      return KindStatus::kWaiting;
    }
  }
  // No other mirror of the kind can show that the loss was an accident.
  if (std::ssize(kind.lost) > tolerated_) HaltForLoss(kind.lost);
  return KindStatus::kNotNeeded;
}

bool TrialEvaluator::AwaitStep(bool may_replace) {
  std::vector<uint64_t> earlier;
  std::vector<uint64_t> own;
  for (int i = 0; i < next_.chosen_size(); ++i) {
    if (IsOnTrial(next_.chosen(i)))
      (i < next_.step_first() ? earlier : own).push_back(next_.chosen(i));
  }
  const bool adds_mirrors = next_.step_first() < next_.chosen_size();
  if (own.empty()) {
    if (!may_replace) return false;
    // All of the step's mirrors have dropped out, so the next candidate takes their place (Rollout
    // G3).
    if (adds_mirrors && ChooseInStep(1)) return false;
    std::ranges::copy_if(earlier, std::back_inserter(own), [this](uint64_t id) {
      return fleet_.Find(id) == nullptr || CountsForStep(*fleet_.Find(id));
    });
    if (own.empty()) return !ChooseInStep(1) && WaitForMirrors();
    // A later step that adds no mirror takes no time.
    if (!adds_mirrors && next_.step() > 0) own.clear();
  }
  const bool earlier_are_well = HaveServed(earlier, absl::ZeroDuration());
  return HaveServed(own, step_time_) && earlier_are_well;
}

// The mirrors measure the time themselves, so one that has crashed never completes it (Rollout G4).
bool TrialEvaluator::HaveServed(const std::vector<uint64_t>& ids, absl::Duration time) {
  bool all = true;
  for (const uint64_t id : ids) {
    if (!IsOnTrial(id)) continue;
    const Mirror* const mirror = fleet_.Find(id);
    const bool is_alive = mirror != nullptr && fleet_.IsAlive(*mirror);
    if (!is_alive || mirror->report.state() != CensusReport::SERVING) {
      all = false;
      progress_.set_left_ms(std::max(progress_.left_ms(), absl::ToInt64Milliseconds(time)));
      progress_.set_waiting_for(is_alive ? "a chosen mirror to accept the change"
                                         : "a chosen mirror that is silent");
      continue;
    }
    if (IsRequiredCheck(*mirror)) continue;
    const absl::Duration left = time - absl::Milliseconds(mirror->report.served_ms());
    all &= left <= absl::ZeroDuration();
    progress_.set_left_ms(std::max(
        progress_.left_ms(), absl::ToInt64Milliseconds(left - fleet_.TimeSinceReport(*mirror))));
  }
  return all;
}

// Reports that the step is waiting for a mirror. Always returns false.
bool TrialEvaluator::WaitForMirrors() {
  // The check for each kind has not handled the loss if the lost mirror is a canary, or after
  // `rollout next`.
  if (std::ssize(losses_) > tolerated_) HaltForLoss(losses_);
  const CensusReport* const example = quits_.empty() ? unable_ : &quits_.front()->report;
  progress_.set_waiting_for(fmt::format(
      "a mirror of {}{} that can try the change ({})", base::EscapeForMessage(rollout_.prefix()),
      step().label.empty() ? "" : fmt::format(" with the label {}={}", step().label, step().value),
      example != nullptr ? DescribeMirror(*example)
                         : "plain etcd clients and older libraries take no part, but "
                           "`holdfastctl canary` does"));
  return false;
}

// Serving a change that nothing reads proves nothing, so the operator is warned if that was all
// that happened.
std::string TrialEvaluator::Caveat() const {
  const bool was_used = std::ranges::any_of(chosen_, [this](uint64_t id) {
    const Mirror* const mirror = fleet_.Find(id);
    return mirror == nullptr ||
           (mirror->report.served_ms() > 0 && mirror->report.unused_keys() == 0) ||
           mirror->report.canary();
  });
  return was_used || rollout_.hurried() ? "" : "no mirror on trial has read all of its keys";
}

template <class Fits>
Group TrialEvaluator::Candidates(Fits fits) const {
  Group candidates;
  for (const auto& [id, mirror] : memory_.mirrors) {
    if (fleet_.CanTry(mirror) && !IsChosen(mirror) && fits(mirror)) candidates.push_back(&mirror);
  }
  return candidates;
}

// Prefers the mirrors whose trial is the most informative (Rollout S4).
bool TrialEvaluator::Choose(int64_t count, Group candidates, bool youngest_first) {
  std::ranges::sort(candidates, {}, [&](const Mirror* mirror) {
    const CensusReport& report = mirror->report;
    // Among young processes, the oldest is the least likely to be a short job.
    const int64_t youth =
        fleet_.IsLongRunning(*mirror) ? INT64_MIN : -int64_t{report.up_ms() / 1000};
    return std::tuple(report.is_broken(), youngest_first ? report.up_ms() : youth, report.is_idle(),
                      RandomRankOf(report.id(), rollout_.id()));
  });
  candidates.resize(static_cast<size_t>(std::clamp<int64_t>(count, 0, std::ssize(candidates))));
  for (const Mirror* const mirror : candidates) {
    next_.add_chosen(mirror->report.id());
    chosen_.insert(mirror->report.id());
  }
  return !candidates.empty();
}

}  // namespace

RolloutDecision DecideTrial(const v1::Rollout& rollout, const ControllerRound& round,
                            const ControllerMemory& memory) {
  return TrialEvaluator(rollout, round, memory).Run();
}

}  // namespace holdfast::server
