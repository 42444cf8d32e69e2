#include "server/rollouts/trial_decision.h"

#include <fmt/format.h>

#include <algorithm>
#include <ranges>
#include <set>
#include <tuple>
#include <utility>
#include <vector>

#include "base/user_text.h"
#include "protocol/labels.h"
#include "server/rollouts/chosen_mirrors.h"
#include "server/rollouts/fleet_status.h"
#include "server/rollouts/required_checks.h"
#include "server/rollouts/rules.h"
#include "server/rollouts/timing.h"
#include "server/rollouts/verdicts.h"

namespace holdfast::server {
namespace {

using CensusReport = v1::Census::Mirror;
using Mirror = FleetStatus::Mirror;
using Group = FleetStatus::Group;
using Action = RolloutDecision::Action;

// Services begin their trials one at a time, or one for every so many that have begun.
constexpr int64_t kBegunPerNewService = 4;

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
        proposal_waits_(round.proposal_waits),
        canaries_first_(std::ranges::none_of(
            steps_, [](const RolloutStep& step) { return step.label == protocol::kCanaryLabel; })),
        chosen_(rollout.chosen().begin(), rollout.chosen().end()) {
    decision_.next = rollout;
  }

  RolloutDecision Run() && {
    Survey();
    if (!HaltsForFailures() && now_ - memory_.since >= kFirstCheckInsWithin) Advance();
    return std::move(decision_);
  }

 private:
  const RolloutStep& step() const { return steps_[static_cast<size_t>(next_.step())]; }
  bool HasStep() const { return std::cmp_less(next_.step(), steps_.size()); }
  bool IsChosen(const Mirror& mirror) const { return chosen_.contains(mirror.report.id()); }
  bool IsRequiredCheck(const Mirror& mirror) const;
  bool CountsForStep(const Mirror& mirror) const;
  // Returns whether the current step has added the mirror at this index of the chosen ones.
  bool IsOfStep(int index) const;
  bool IsCheckOfTestInstances() const {
    return step().label == protocol::kCheckLabel && TestStepsBegun(steps_, next_) != 0;
  }
  bool HasOnlyJobs() const;

  void Survey();
  void Judge();
  bool HaltsForFailures();
  void Halt(std::string why, ChangeFault fault);
  void Advance();
  void TakeSteps();
  absl::Duration TimeToGiveUp() const;
  // Each of these returns whether its part of the step is done.
  bool RunStep();
  bool TryOnCanaries();
  bool ChooseForStep();
  bool RunStepOnJobs();
  bool TryOnEachService(bool may_begin);
  bool AwaitStep();
  bool MayStartCheck();
  bool CheckCounts();
  // Returns whether a worker of an earlier step has retired that would count for this one.
  bool HasRetiredWitness() const;
  bool HaveServed(const std::vector<uint64_t>& ids, absl::Duration time);
  bool WaitForMirrors();

  // Returns the chosen mirrors that are serving or have retired, of this step or of all steps.
  Group Witnesses(bool only_of_step) const;
  std::string Caveat() const;
  std::string Evidence() const;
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
  const bool proposal_waits_;
  const bool canaries_first_;  // True unless the rule has its own step for canaries.
  std::set<uint64_t> chosen_;
  RolloutDecision decision_;
  v1::Rollout& next_ = decision_.next;
  v1::RolloutProgress& progress_ = decision_.progress;

  FleetVerdict verdict_;
  const CensusReport* unable_ = nullptr;  // One of the mirrors that cannot try the change.
  bool only_canaries_ = true;
};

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

bool TrialEvaluator::IsOfStep(int index) const {
  if (index < next_.step_first()) return false;
  // A new test instance belongs to its own step, whenever it is chosen.
  const Mirror* const mirror = fleet_.Find(next_.chosen(index));
  const uint32_t earlier_tests =
      TestStepsBegun(steps_, next_) & ((uint32_t{1} << next_.step()) - 1);
  return mirror == nullptr || mirror->report.canary() ||
         (mirror->report.steps() & earlier_tests) == 0;
}

void TrialEvaluator::Judge() {
  verdict_ = JudgeFleet(fleet_, [this](const Mirror& one) { return CountsForStep(one); });
}

void TrialEvaluator::Survey() {
  for (const auto& [id, mirror] : memory_.mirrors) {
    if (fleet_.CanTry(mirror) && !mirror.report.canary()) only_canaries_ = false;
    const bool is_unable = fleet_.IsAlive(mirror) && mirror.report.state() == CensusReport::UNABLE;
    if (is_unable && (unable_ == nullptr || unable_->who().empty())) unable_ = &mirror.report;
  }
  Judge();
  progress_ = verdict_.progress;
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
  // A job that uses plain writes cannot be asked whether it wants another try.
  if (fault == ChangeFault::kSuspected && rollout_.plain()) fault = ChangeFault::kFailed;
  const bool misses_one = std::ranges::any_of(memory_.mirrors, [this](const auto& entry) {
    return IsChosen(entry.second) && entry.second.report.state() != CensusReport::UNABLE &&
           fleet_.IsOverdue(entry.second);
  });
  if (fault == ChangeFault::kNone && (misses_one || !verdict_.losses.empty()))
    fault = ChangeFault::kSuspected;
  if (fault == ChangeFault::kSuspected && rollout_.is_suspected()) fault = ChangeFault::kFailed;
  decision_.action = Action::kHalt;
  decision_.why = std::move(why);
  decision_.fault = fault;
  decision_.evidence = Evidence();
}

bool TrialEvaluator::HaltsForFailures() {
  const auto takes_part = [](const auto& entry) { return !entry.second.report.is_unnamed(); };
  if (steps_.empty()) {
    Halt("this release does not understand its steps", ChangeFault::kNone);
  } else if (!memory_.credential_prefixes.empty()) {
    Halt(CredentialPrefixMessage(*memory_.credential_prefixes.begin()), ChangeFault::kNone);
  } else if (!verdict_.failure.empty()) {
    Halt(verdict_.failure, verdict_.fault);
  } else if (proposal_waits_ && std::ranges::none_of(memory_.mirrors, takes_part) &&
             chosen_.empty() && HasStep() && !step().is_approval &&
             now_ - memory_.since > std::max(step_time_, kMirrorLostAfter)) {
    Halt(
        "no mirror holds its keys, and another change is waiting: push it, or start a reader and "
        "propose it again",
        ChangeFault::kNone);
  }
  return decision_.action == Action::kHalt;
}

void TrialEvaluator::TakeSteps() {
  Choose(INT64_MAX, Candidates([this](const Mirror& one) { return fleet_.IsTestInstance(one); }));
  next_.clear_awaited_jobs();
  while (HasStep() && RunStep()) {
    next_.set_step(next_.step() + 1);
    next_.clear_step_first();
    Judge();
    if (HaltsForFailures()) return;
  }
  if (!HasStep() && TryOnCanaries() && TryOnEachService(/*may_begin=*/true)) {
    decision_.action = Action::kCommit;
    decision_.why = Caveat();
    decision_.evidence = Evidence();
    decision_.working_services = verdict_.working;
  }
}

void TrialEvaluator::Advance() {
  // No further mirror gets the change while those that have it may have exceeded the limit.
  if (verdict_.may_still_fail || HasUnheardMirror(rollout_, memory_)) {
    progress_.set_waiting_for("chosen mirrors that are silent");
    return;
  }
  TakeSteps();
  if (decision_.action != Action::kWait) return;
  RecordChosenMirrors(fleet_, &next_);
  if (next_.step() != rollout_.step() || next_.chosen_size() != rollout_.chosen_size() ||
      next_.has_step_first() != rollout_.has_step_first() ||
      !std::ranges::equal(next_.awaited_jobs(), rollout_.awaited_jobs()) ||
      !std::ranges::equal(next_.chosen_services(), rollout_.chosen_services()) ||
      !std::ranges::equal(next_.released(), rollout_.released())) {
    decision_.action = Action::kUpdate;
    return;
  }
  if (HasStep() && step().is_approval) return;
  const absl::Duration overtime =
      now_ - std::max(memory_.phase_since, memory_.since) - TimeToGiveUp();
  if (overtime <= absl::ZeroDuration()) return;
  // A second loss must not go unnoticed, or the next trial of the change would cause a third.
  if (!verdict_.losses.empty() && overtime < kAccidentDelayMax + step_time_ &&
      std::ranges::any_of(chosen_, [this](uint64_t id) { return fleet_.IsAtRisk(id); }))
    return;
  Halt(fmt::format("it waited {} for {}", absl::FormatDuration(give_up_after_),
                   progress_.waiting_for().empty() ? "its mirrors to stay up for the step time"
                                                   : progress_.waiting_for()),
       ChangeFault::kNone);
}

// The rule limits how long a step waits for mirrors. The time in which they serve the change comes
// on top, and so does the time to recover from an accident and to try the change again.
absl::Duration TrialEvaluator::TimeToGiveUp() const {
  const bool awaits_service =
      std::ranges::any_of(verdict_.services, &ServiceVerdict::blocks_commit);
  if (!rollout_.has_step_first() && HasStep() && !awaits_service && !HasOnlyJobs())
    return give_up_after_;
  const bool all_are_unable = std::ranges::all_of(chosen_, [this](uint64_t id) {
    const Mirror* const mirror = fleet_.Find(id);
    return mirror != nullptr && mirror->report.state() == CensusReport::UNABLE &&
           !mirror->report.in_short_quarantine();
  });
  const int64_t others = std::max<int64_t>(std::ssize(fleet_.services()) - 1, 0);
  const absl::Duration one_trial = (others > 0 ? 4 : 2) * step_time_ + others * kAliveWithin;
  return give_up_after_ + one_trial +
         (all_are_unable && !awaits_service ? absl::ZeroDuration() : kAccidentDelayMax + one_trial);
}

bool TrialEvaluator::RunStep() {
  if (!TryOnCanaries() || step().is_approval) return false;
  if (HasOnlyJobs() && !rollout_.hurried()) return RunStepOnJobs();
  if (!MayStartCheck() || !ChooseForStep()) return false;
  const bool is_served = AwaitStep();
  if (next_.chosen_size() != rollout_.chosen_size() || decision_.action == Action::kHalt)
    return false;
  // The first mirrors have the change to themselves for a whole step.
  Group first = Witnesses(/*only_of_step=*/false);
  std::erase_if(first, [](const Mirror* one) { return one->report.canary(); });
  return TryOnEachService(is_served || TimeCovered(first) >= step_time_) && is_served &&
         CheckCounts();
}

bool TrialEvaluator::MayStartCheck() {
  if (next_.has_step_first() || !IsCheckOfTestInstances()) return true;
  const std::string obstacle = WhatKeepsCheckFromStarting(fleet_);
  if (!obstacle.empty()) progress_.set_waiting_for(obstacle);
  return obstacle.empty();
}

bool TrialEvaluator::CheckCounts() {
  if (!IsCheckOfTestInstances()) return true;
  // The check is judged from the stored record.
  if (next_.step() != rollout_.step() || !rollout_.has_step_first()) return false;
  const CheckValidity check = JudgeCheck(fleet_);
  if (!check.flaw.empty()) Halt(check.flaw, ChangeFault::kNone);
  if (!check.waits_for.empty()) progress_.set_waiting_for(check.waits_for);
  return check.flaw.empty() && check.waits_for.empty();
}

bool TrialEvaluator::HasOnlyJobs() const {
  std::set<uint32_t> jobs;
  for (const ServiceVerdict& service : verdict_.services) {
    if (service.is_job) jobs.insert(service.kind);
  }
  bool has_job = false;
  for (const auto& [id, mirror] : memory_.mirrors) {
    if (!CountsForStep(mirror)) continue;
    if (!jobs.contains(mirror.report.kind()) && fleet_.CanTry(mirror)) return false;
    has_job |= jobs.contains(mirror.report.kind());
  }
  return has_job;
}

// The step still takes its time, in which other services may appear.
bool TrialEvaluator::RunStepOnJobs() {
  if (!TryOnEachService(/*may_begin=*/true)) return false;
  absl::Duration left = absl::InfiniteDuration();
  for (const Mirror* const one : verdict_.retired) {
    const absl::Duration served = absl::Milliseconds(one->report.served_ms());
    if (CountsForStep(*one) && (served > absl::ZeroDuration() || one->report.started_with_change()))
      left = std::min(left, step_time_ - served - fleet_.TimeSinceReport(*one));
  }
  if (left == absl::InfiniteDuration()) return WaitForMirrors();
  progress_.set_left_ms(absl::ToInt64Milliseconds(std::max(left, absl::ZeroDuration())));
  return left <= absl::ZeroDuration();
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
         known->state() == CensusReport::BAD ? ChangeFault::kFailed : ChangeFault::kNone);
  }
  progress_.set_waiting_for(
      fmt::format("a canary to accept the change ({})", DescribeMirror(*known)));
  return false;
}

bool TrialEvaluator::HasRetiredWitness() const {
  return next_.step() > 0 && std::ranges::any_of(verdict_.retired, [this](const Mirror* one) {
           return one->report.served_ms() > 0 && CountsForStep(*one);
         });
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
  if (on_trial == 0 && HasRetiredWitness()) on_trial = 1;
  next_.set_step_first(next_.chosen_size());
  return !ChooseInStep(step().Target(mirrors) - on_trial);
}

// Tries the change on one mirror of each service (Rollout D7). During a step, it considers the
// mirrors with the step's label. After the last step, it considers all.
bool TrialEvaluator::TryOnEachService(bool may_begin) {
  if (rollout_.hurried()) return true;
  const auto& services = verdict_.services;
  int64_t openings = std::max<int64_t>(
      1, std::ranges::count_if(services, &ServiceVerdict::has_begun) / kBegunPerNewService);
  openings -= std::ranges::count_if(services, [](const ServiceVerdict& one) {
    return one.has_begun && one.blocks_commit() && one.blocks_others;
  });
  for (const ServiceVerdict& service : services) {
    if (!service.blocks_commit()) continue;
    if (service.row == VerdictRow::kAwaitsRun) {
      if (!service.has_begun && !(may_begin && openings > 0)) continue;
      // Only a run that a member has asked to wait can start with the change.
      const bool is_awaited = std::ranges::count(rollout_.awaited_jobs(), service.kind) > 0;
      if (is_awaited && Choose(1, service.candidates, /*youngest_first=*/true)) {
        --openings;
      } else {
        next_.add_awaited_jobs(service.kind);
      }
    } else if (!service.candidates.empty() &&
               (service.has_begun || (may_begin && openings-- > 0))) {
      Choose(1, service.candidates, /*youngest_first=*/service.replaces_processes);
    }
    if (!service.has_begun && !may_begin) continue;
    if (!service.why.empty()) progress_.set_waiting_for(service.why);
    if (progress_.left_ms() <= 0)
      progress_.set_left_ms(absl::ToInt64Milliseconds(service.time_left));
  }
  return std::ranges::none_of(services, &ServiceVerdict::blocks_commit);
}

Group TrialEvaluator::Witnesses(bool only_of_step) const {
  const std::set<const Mirror*> retired(verdict_.retired.begin(), verdict_.retired.end());
  Group witnesses;
  for (int i = 0; i < next_.chosen_size(); ++i) {
    if (only_of_step && !IsOfStep(i)) continue;
    const Mirror* const one = fleet_.Find(next_.chosen(i));
    if (one != nullptr && (fleet_.CanTry(*one) || retired.contains(one))) witnesses.push_back(one);
  }
  return witnesses;
}

bool TrialEvaluator::AwaitStep() {
  Group witnesses = Witnesses(/*only_of_step=*/true);
  const bool is_covered = TimeCovered(witnesses) >= step_time_;
  // A process continues the time of those that it has replaced.
  std::erase_if(witnesses, [](const Mirror* one) { return FleetStatus::IsRunning(*one); });
  const absl::Duration time =
      step_time_ - (is_covered ? TimeCovered(witnesses) : absl::ZeroDuration());
  std::vector<uint64_t> earlier;
  std::vector<uint64_t> own;
  bool adds_mirrors = false;
  for (int i = 0; i < next_.chosen_size(); ++i) {
    const bool is_own = IsOfStep(i);
    adds_mirrors |= is_own;
    if (fleet_.IsOnTrial(next_.chosen(i))) (is_own ? own : earlier).push_back(next_.chosen(i));
  }
  if (own.empty() && !is_covered && (adds_mirrors || !HasRetiredWitness())) {
    // A service whose trial is not over chooses its own replacements.
    const auto is_open = [](const ServiceVerdict& one) {
      return one.has_begun && one.blocks_commit();
    };
    if (!rollout_.hurried() && std::ranges::any_of(verdict_.services, is_open)) return false;
    // All of the step's mirrors have dropped out, so the next candidate takes their place (Rollout
    // D3).
    if (adds_mirrors && ChooseInStep(1)) return false;
    std::ranges::copy_if(earlier, std::back_inserter(own),
                         [this](uint64_t id) { return CountsForStep(*fleet_.Find(id)); });
    if (own.empty()) return !ChooseInStep(1) && WaitForMirrors();
    // A later step that adds no mirror takes no time.
    if (!adds_mirrors && next_.step() > 0) own.clear();
  }
  const bool earlier_are_well = HaveServed(earlier, absl::ZeroDuration());
  return HaveServed(own, time) && earlier_are_well;
}

// The mirrors measure the time themselves, so one that has crashed never completes it (Rollout D4).
bool TrialEvaluator::HaveServed(const std::vector<uint64_t>& ids, absl::Duration time) {
  bool all = true;
  for (const uint64_t id : ids) {
    if (!fleet_.IsOnTrial(id)) continue;
    const Mirror* const mirror = fleet_.Find(id);
    const bool is_alive = fleet_.IsAlive(*mirror);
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
  // No service accounts for the loss if the lost mirror is a canary, or after `rollout next`.
  const auto has_no_verdict = [this](const Mirror* one) {
    return rollout_.hurried() || one->report.canary();
  };
  if (std::ranges::count_if(verdict_.losses, has_no_verdict) > rollout_.rule().tolerate())
    Halt(FailureText(verdict_.losses), ChangeFault::kSuspected);
  progress_.set_waiting_for(fmt::format(
      "a mirror of {}{} that can try the change ({})", base::EscapeForMessage(rollout_.prefix()),
      step().label.empty() ? "" : fmt::format(" with the label {}={}", step().label, step().value),
      unable_ != nullptr ? DescribeMirror(*unable_)
      : !rollout_.rule().services().empty()
          ? "its name or its label `kind` must be one of the rule's services"
          : "plain etcd clients take no part, but "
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
  if (rollout_.hurried()) return "";
  std::vector<std::string> notes;
  for (const ServiceVerdict& service : verdict_.services) {
    if (service.verdict() == Verdict::kUnknown)
      notes.push_back(fmt::format("no verdict for {}: {}", service.name, service.why));
  }
  std::string services = JoinServiceNotes(std::move(notes));
  if (was_used) return services;
  return fmt::format("no mirror on trial has read all of its keys{}{}",
                     services.empty() ? "" : "; ", services);
}

std::string TrialEvaluator::Evidence() const {
  std::vector<std::string> notes;
  for (const RolloutStep& one : steps_ | std::views::take(next_.step())) {
    if (one.label == protocol::kCheckLabel && !rollout_.hurried())
      notes.push_back(fmt::format("check {}: succeeded", one.value));
  }
  for (const ServiceVerdict& service : verdict_.services) {
    if (!service.seen.empty()) notes.push_back(fmt::format("{}: {}", service.name, service.seen));
  }
  return JoinServiceNotes(std::move(notes));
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
    return std::tuple(report.is_broken(), fleet_.IsBystander(*mirror), report.tries_other_change(),
                      youngest_first ? report.up_ms() : youth, report.is_idle(),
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
