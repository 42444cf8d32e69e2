#include "server/rollouts/verdicts.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <iterator>
#include <set>
#include <utility>

#include "server/rollouts/timing.h"

namespace holdfast::server {
namespace {

using CensusReport = v1::Census::Mirror;
using Mirror = FleetStatus::Mirror;
using Group = FleetStatus::Group;
using Outcome = ServiceVerdict::Result;

constexpr int kListedServicesMax = 100;
// Bounds the size of the rollout's record.
constexpr size_t kWorkingServicesMax = 1000;
// A service of short processes works if this many have ended in order. It is unreliable if at least
// one in this many fails.
constexpr size_t kControlRuns = 5;

absl::Duration AgeOf(const Mirror* mirror) { return absl::Milliseconds(mirror->report.up_ms()); }
bool HasLeft(const Mirror* mirror) { return mirror->report.state() == CensusReport::LEFT; }
bool HasRead(const Mirror* mirror) { return mirror->report.has_used_ms(); }
bool IsSteady(const Mirror* mirror) {
  return !mirror->report.has_up_ms() || AgeOf(mirror) >= kLongRunningMin;
}
bool IsBrief(const Mirror* mirror) {
  return mirror->report.has_up_ms() && AgeOf(mirror) < kSuddenWithin / 2;
}
bool EndedSuddenly(const Mirror* mirror) {
  return HasRead(mirror) && absl::Milliseconds(mirror->report.used_ms()) < kSuddenWithin / 2;
}

bool HasRunWithChange(const Mirror* mirror) {
  return HasLeft(mirror) && mirror->report.started_with_change() && HasRead(mirror);
}

bool IsInQuarantine(const Mirror* mirror) {
  return mirror->report.in_short_quarantine() && mirror->report.state() <= CensusReport::LEFT;
}

template <class Matches>
Group Only(const Group& mirrors, Matches matches) {
  Group found;
  std::ranges::copy_if(mirrors, std::back_inserter(found), matches);
  return found;
}

void AppendMirrors(const Group& more, Group* to) {
  to->insert(to->end(), more.begin(), more.end());
}

// One loss may be an accident, and in a large fleet some process is always being killed.
int64_t AccidentsAllowed(const v1::Rollout& rollout, int64_t exposed) {
  const bool has_had_one = rollout.is_suspected() && rollout.state() == v1::Rollout::TRYING;
  return int64_t{rollout.rule().tolerate()} + (has_had_one ? 0 : 1) + exposed / 100;
}

// Compares how the processes of one service have fared with the change and without it.
class ServiceJudge {
 public:
  ServiceJudge(const FleetStatus& fleet, uint32_t kind)
      : fleet_(fleet), kind_(kind), mirrors_(fleet.services().at(kind)) {
    std::erase_if(mirrors_, [](const Mirror* one) {
      return one->report.opts_out() && !one->report.is_unconfirmed();
    });
    LeaveOutUnreliableProcesses();
    is_trial_ ? CollectOnTrial() : CollectAfterCommit();
  }

  void Judge(const MirrorFilter& may_be_chosen) {
    is_trial_ ? JudgeOnTrial(may_be_chosen) : JudgeAfterCommit();
  }

  // Returns whether the service would have a control if the change were committed now.
  bool WorksOnTrial() const {
    return EndsInOrder() || std::ranges::any_of(mirrors_, [this](const Mirror* one) {
             return fleet_.IsAlive(*one) && fleet_.IsLongRunning(*one) && !one->report.was_broken();
           });
  }
  bool FailsWithoutControl() const {
    return !is_trial_ && !has_control && usual_losses_.empty() && fleet_.CountAccidents(losses) > 1;
  }

  ServiceVerdict verdict;
  ChangeFault fault = ChangeFault::kSuspected;  // Applies if the verdict is a failure.
  bool has_control = true;  // The service is known to work without the change, so `losses` count.
  // After the commit, only a second try can show whether a crash was an accident.
  bool awaits_second_try = false;
  Group losses;
  Group overdue;
  Group crashes;  // After the commit, one restarted process for each crash.
  Group exits;    // The orderly exits on trial that are unusual for the service.
  Group retired;

 private:
  bool HadChange(const Mirror* mirror) const;
  void LeaveOutUnreliableProcesses();
  bool IsJob() const;
  bool EndsInOrder() const { return usual_losses_.empty() && usual_exits_.size() > 1; }
  bool FailsOften() const { return usual_losses_.size() * kControlRuns > usual_exits_.size(); }
  void CollectOnTrial();
  void CollectAfterCommit();
  bool WorksInQuarantine() const;
  void JudgeOnTrial(const MirrorFilter& may_be_chosen);
  // Each of these returns whether it has reached a verdict.
  bool JudgeDropouts();
  bool JudgeServedTime();
  bool AwaitChosen();
  bool SparesLastMachine();
  bool JudgeJob(const Group& eligible);
  void JudgeWithoutCandidate(const Group& eligible);
  void JudgeAfterCommit();

  bool Conclude(Outcome result, std::string why) {
    verdict.result = result;
    verdict.why = std::move(why);
    return true;
  }
  bool WaitFor(const std::string& what) {
    verdict.blocks_commit = true;
    verdict.waits_for = what;
    return Conclude(Outcome::kUnknown,
                    what.empty() ? "its trial is not over" : "waiting for " + what);
  }
  absl::Duration TimeSinceLatest(const Group& mirrors) const {
    return mirrors.empty()
               ? absl::InfiniteDuration()
               : fleet_.TimeSinceReport(*std::ranges::max(mirrors, {}, &Mirror::last_seen_at));
  }
  // Nothing can take a mirror's place while there is no leader, so that time is no part of a wait.
  bool AwaitsSuccessor(const Group& mirrors, absl::Duration limit) const {
    const ControllerMemory& memory = fleet_.memory();
    return !mirrors.empty() &&
           std::min(TimeSinceLatest(mirrors), memory.last_round - memory.since) < limit;
  }

  const FleetStatus& fleet_;
  const v1::Rollout& rollout_ = fleet_.rollout();
  const bool is_trial_ = rollout_.state() == v1::Rollout::TRYING;
  const int64_t tolerated_ = rollout_.rule().tolerate();
  const absl::Duration step_time_ = absl::Milliseconds(rollout_.rule().step_ms());
  const uint32_t kind_;
  Group mirrors_;
  Group chosen_;
  Group dropouts_;  // `losses` and `exits`.
  // The control: how processes have ended that did not have the change.
  Group usual_exits_;
  Group usual_losses_;
  bool is_unreliable_ = false;
};

bool ServiceJudge::HadChange(const Mirror* mirror) const {
  const CensusReport& report = mirror->report;
  if (!is_trial_)
    return mirror->last_seen_at >=
           fleet_.memory().phase_since -
               (HasLeft(mirror) || report.has_failed() ? absl::ZeroDuration() : kAliveWithin);
  if (report.has_is_starting() && (HasLeft(mirror) || report.has_failed()))
    return HasRead(mirror) || report.started_with_change();
  if (HasLeft(mirror)) return report.served_ms() > 0 || HasRead(mirror);
  return report.state() >= CensusReport::REJECTED ||
         (fleet_.IsChosen(*mirror) && !report.had_no_offer() &&
          report.state() != CensusReport::UNABLE);
}

// If short processes fail one after the other without the change, their failures prove nothing.
void ServiceJudge::LeaveOutUnreliableProcesses() {
  const auto is_short = [this](const Mirror* one) { return !fleet_.IsLongRunning(*one); };
  for (const Mirror* const one : mirrors_) {
    if (HadChange(one)) continue;
    if (HasLeft(one)) usual_exits_.push_back(one);
    if (is_short(one) && (fleet_.IsOverdue(*one) || one->report.state() == CensusReport::CRASHED))
      usual_losses_.push_back(one);
  }
  verdict.is_job = is_trial_ && IsJob();
  if (usual_losses_.empty()) return;
  const auto [first, last] = std::ranges::minmax(usual_losses_, {}, &Mirror::last_seen_at);
  is_unreliable_ =
      last->last_seen_at - AgeOf(last) > first->last_seen_at + kSuddenWithin && FailsOften();
  // Such a job still gets one run, because the change may be its fix.
  if (is_unreliable_ && !verdict.is_job) std::erase_if(mirrors_, is_short);
}

void ServiceJudge::CollectOnTrial() {
  // A parent's mirror restarts at each fork, which says nothing about the life of its workers.
  absl::Duration usual_age = absl::InfiniteDuration();
  absl::Duration usual_age_of_readers = absl::InfiniteDuration();
  for (const Mirror* const one : usual_exits_) {
    usual_age = std::min(usual_age, AgeOf(one));
    if (!one->report.is_idle() && !IsBrief(one))
      usual_age_of_readers = std::min(usual_age_of_readers, AgeOf(one));
  }
  const bool may_be_job =
      usual_exits_.empty() && (verdict.is_job || std::ranges::none_of(mirrors_, IsSteady));
  chosen_ = Only(mirrors_, [this](const Mirror* one) { return fleet_.IsChosen(*one); });
  for (const Mirror* const one : chosen_) {
    const CensusReport& report = one->report;
    if (HasLeft(one)) {
      if (fleet_.IsBystander(*one) && HadChange(one)) continue;
      const bool is_usual =
          !HadChange(one) || (report.started_with_change() && may_be_job) ||
          2 * AgeOf(one) >=
              (HasRead(one) && !report.started_with_change() ? usual_age_of_readers : usual_age) ||
          absl::Milliseconds(report.served_ms()) >= step_time_;
      (is_usual ? retired : exits).push_back(one);
    } else if (HadChange(one)) {
      if (report.state() == CensusReport::CRASHED || report.is_unconfirmed() || fleet_.IsLost(*one))
        losses.push_back(one);
    }
  }
  dropouts_ = losses;
  AppendMirrors(exits, &dropouts_);
  if (dropouts_.empty()) return;
  // A process has to outlive the dropouts without the change, or several have to end in order.
  const absl::Duration age = std::max(
      kLongRunningMin, std::min(2 * AgeOf(std::ranges::min(dropouts_, {}, AgeOf)), step_time_));
  const auto outlives_them = [&](const Mirror* one) {
    return !one->report.has_up_ms() ||
           (!fleet_.IsBystander(*one) &&
            AgeOf(one) - absl::Milliseconds(one->report.served_ms()) >= age);
  };
  has_control = std::ranges::any_of(mirrors_, outlives_them) ||
                Only(usual_exits_, [this](const Mirror* one) {
                  return !fleet_.IsBystander(*one);
                }).size() >= kControlRuns * (1 + usual_losses_.size());
}

void ServiceJudge::JudgeOnTrial(const MirrorFilter& may_be_chosen) {
  verdict.has_begun = !chosen_.empty();
  verdict.replaces_processes = !exits.empty() || !retired.empty();

  const Group eligible = Only(mirrors_, [&](const Mirror* one) { return may_be_chosen(*one); });
  if (is_unreliable_ && verdict.is_job) {
    losses.clear();
    if (!dropouts_.empty() || !JudgeJob(eligible))
      Conclude(Outcome::kUnknown, "it also fails without the change");
    return;
  }
  if (JudgeDropouts() || (verdict.is_job && JudgeJob(eligible)) || JudgeServedTime() ||
      AwaitChosen() || SparesLastMachine())
    return;
  bool expects_candidate = false;
  for (const Mirror* const one : eligible) {
    if (fleet_.IsChosen(*one) || !fleet_.CanTry(*one)) continue;
    // A process that has only just started may end before the offer could reach it.
    const bool is_young =
        one->report.is_new() && AgeOf(one) + fleet_.TimeSinceReport(*one) < kSuddenWithin / 2;
    expects_candidate |= !is_young || !dropouts_.empty();
    if (!is_young && !fleet_.IsBystander(*one)) verdict.candidates.push_back(one);
  }
  if (!expects_candidate) return JudgeWithoutCandidate(eligible);
  WaitFor(verdict.candidates.empty() ? "a process that reads the data" : "");
}

bool ServiceJudge::IsJob() const {
  Group runs = usual_exits_;
  AppendMirrors(usual_losses_, &runs);
  std::erase_if(runs, [](const Mirror* one) { return !one->report.has_is_starting(); });
  if (runs.empty()) return false;
  const absl::Duration longest = 2 * AgeOf(std::ranges::max(runs, {}, AgeOf)) + 2 * kSuddenWithin;
  return std::ranges::none_of(mirrors_, [&](const Mirror* one) {
    if (one->report.started_with_change()) return AgeOf(one) > longest + step_time_;
    return IsSteady(one) || AgeOf(one) > longest;
  });
}

// A job reads its data at its start, so one whole run with the change is its trial (Rollout D9).
bool ServiceJudge::JudgeJob(const Group& eligible) {
  const Group runs =
      Only(retired, [](const Mirror* one) { return one->report.started_with_change(); });
  if (!runs.empty()) {
    // The exit code comes later if the job has closed its client.
    const Mirror* const last = std::ranges::max(runs, {}, &Mirror::last_seen_at);
    if (AgeOf(last) + fleet_.TimeSinceReport(*last) <
        std::clamp(step_time_, kSuddenWithin, kLongRunningMin))
      return WaitFor("");
    // Workers that follow each other without a pause also have to serve the step time.
    const auto is_alive = [this](const Mirror* one) { return fleet_.IsAlive(*one); };
    if (TimeSinceLatest(dropouts_) < TimeSinceLatest(runs) ||
        (TimeSinceLatest(runs) < step_time_ && std::ranges::any_of(mirrors_, is_alive)))
      return false;
    return std::ranges::any_of(retired, HasRead)
               ? Conclude(Outcome::kPassed, "")
               : Conclude(Outcome::kUnknown, "it has not read the change");
  }
  if (AwaitChosen()) return true;
  const ControllerMemory& memory = fleet_.memory();
  const auto awaited = memory.job_awaited_since.find(kind_);
  if (TimeSinceLatest(eligible) > std::max(step_time_, kMirrorLostAfter) + kAliveWithin ||
      (dropouts_.empty() && fleet_.services().size() > 1 &&
       awaited != memory.job_awaited_since.end() &&
       memory.last_round - awaited->second > 3 * std::max(step_time_, kMirrorLostAfter)))
    return false;
  verdict.awaits_run = true;
  verdict.candidates = Only(eligible, [this](const Mirror* one) {
    return one->report.is_starting() && fleet_.CanTry(*one) && !fleet_.IsChosen(*one) &&
           fleet_.TimeSinceReport(*one) < kSuddenWithin / 2;
  });
  return WaitFor("the next run of " + verdict.name);
}

bool ServiceJudge::JudgeDropouts() {
  const int64_t chosen = rollout_.chosen_size();
  const int64_t sudden = std::ranges::count_if(exits, EndedSuddenly);
  const int64_t exits_allowed = tolerated_ + 1 + chosen / 10;
  const bool has_lost_many = fleet_.CountAccidents(losses) > AccidentsAllowed(rollout_, chosen);
  verdict.blocks_others = !losses.empty() || sudden > 0;
  if (!has_lost_many && sudden <= exits_allowed && std::ssize(exits) <= exits_allowed + 1)
    return false;
  const absl::Duration control_time =
      kRestartWithin + (has_lost_many ? absl::ZeroDuration() : step_time_);
  if (!has_control && TimeSinceLatest(dropouts_) < control_time)
    return WaitFor(fmt::format("{} to run without the change, for comparison", verdict.name));
  if (!has_control && FailsOften() && std::ranges::none_of(mirrors_, IsSteady))
    return Conclude(Outcome::kUnknown, "it also fails without the change");
  if (has_lost_many) {
    // If it has also failed without the change, the change is only suspected.
    has_control |= usual_losses_.empty();
    return Conclude(Outcome::kFailed, FailureText(losses));
  }
  if (sudden > exits_allowed) fault = ChangeFault::kFailed;
  return Conclude(Outcome::kFailed,
                  fmt::format("{} stopped soon after getting the change, perhaps because of it: {}",
                              MirrorsText(std::ssize(exits)), verdict.name));
}

bool ServiceJudge::JudgeServedTime() {
  Group witnesses = Only(chosen_, [this](const Mirror* one) {
    return fleet_.CanTry(*one) && !fleet_.IsBystander(*one);
  });
  AppendMirrors(retired, &witnesses);
  const absl::Duration served = TimeCovered(witnesses);
  // If the only readers have retired too soon, their successors get one more step time to read.
  const absl::Duration used = TimeCovered(witnesses, &CensusReport::used_ms);
  const bool has_read =
      used >= step_time_ / 2 || std::ranges::any_of(witnesses, [&](const Mirror* one) {
        return HasRead(one) && (!HasLeft(one) || served < 2 * step_time_);
      });
  verdict.time_left = step_time_ - served;
  if (has_read) verdict.time_left = std::max(verdict.time_left, step_time_ / 2 - used);
  if (verdict.time_left <= absl::ZeroDuration())
    return has_read ? Conclude(Outcome::kPassed, "")
                    : Conclude(Outcome::kUnknown, "it has not read the change");
  verdict.blocks_others |=
      retired.empty() && exits.empty() && served < std::min(step_time_, kSuddenWithin);
  // Short jobs may never add up to a step time.
  const absl::Duration since_dropout = TimeSinceLatest(dropouts_);
  const auto ended_long_ago = [&](const Mirror* one) {
    const absl::Duration since = fleet_.TimeSinceReport(*one);
    return !IsSteady(one) && since > std::max(step_time_, kMirrorLostAfter) &&
           since < since_dropout;
  };
  const auto is_steady = [this](const Mirror* one) {
    return IsSteady(one) && fleet_.CanTry(*one) && !fleet_.IsBystander(*one);
  };
  return std::ranges::any_of(retired, ended_long_ago) &&
         std::ranges::none_of(mirrors_, is_steady) &&
         Conclude(Outcome::kUnknown, "its processes end too soon");
}

bool ServiceJudge::AwaitChosen() {
  int64_t vanished = 0;
  for (const Mirror* const one : chosen_) {
    const CensusReport& report = one->report;
    if (fleet_.IsOnTrial(report.id())) {
      if (!fleet_.IsBystander(*one))
        return WaitFor(fleet_.IsAlive(*one) ? "" : "a chosen mirror that is silent");
    } else if (report.in_short_quarantine() && fleet_.IsAlive(*one)) {
      // No other mirror is chosen meanwhile, because all of them could then get the change at once.
      return WaitFor(fmt::format("the end of a quarantine ({})", DescribeMirror(report)));
    } else if (report.is_unconfirmed() && fleet_.TimeSinceReport(*one) < kAliveWithin) {
      return WaitFor("a reload of the previous files, for comparison");
    } else if (report.state() <= CensusReport::SERVING && !fleet_.IsLost(*one)) {
      ++vanished;
    }
  }
  // They may have crashed on the change too, so no further process is put at risk.
  return vanished > 0 && vanished + std::ssize(losses) > tolerated_ + 1 &&
         WaitFor("chosen mirrors whose member does not respond");
}

// Unlike a process that has crashed, a program that a reload has stopped may not come back. A
// second trial could then leave the service without any machine.
bool ServiceJudge::SparesLastMachine() {
  const Group stopped =
      Only(losses, [](const Mirror* one) { return one->report.is_unconfirmed(); });
  const auto works = [this](const Mirror* one) {
    return fleet_.IsAlive(*one) && !one->report.is_broken();
  };
  return std::ssize(stopped) > tolerated_ && std::ranges::count_if(mirrors_, works) == 1 &&
         Conclude(Outcome::kFailed, FailureText(stopped));
}

void ServiceJudge::JudgeWithoutCandidate(const Group& eligible) {
  const Group unable = Only(fleet_.services().at(kind_), [this](const Mirror* one) {
    return fleet_.IsAlive(*one) && one->report.state() == CensusReport::UNABLE;
  });
  const Group may_restart = Only(dropouts_, [&](const Mirror* one) {
    if (HasLeft(one)) return IsSteady(one) || EndedSuddenly(one);
    return !one->report.is_unconfirmed() && (FleetStatus::IsRunning(*one) || unable.empty());
  });
  const Group recycled =
      Only(eligible, [](const Mirror* one) { return HasLeft(one) && AgeOf(one) >= kSuddenWithin; });
  // No other process can show that these were accidents.
  const Group harmed = Only(dropouts_, [&](const Mirror* one) {
    if (HasLeft(one)) return IsSteady(one) && EndedSuddenly(one);
    const bool ignored_it = FleetStatus::IsRunning(*one) && !HasRead(one) &&
                            one->report.unused_keys() > 0 &&
                            absl::Milliseconds(one->report.served_ms()) >= kSuddenWithin;
    return !ignored_it && (has_control || !one->report.is_new() || !usual_exits_.empty());
  });
  const absl::Duration give_up_after = absl::Milliseconds(rollout_.rule().give_up_ms());
  const Group absent =
      Only(harmed, [](const Mirror* one) { return one->report.state() <= CensusReport::LEFT; });
  const Group hanging = Only(eligible, [](const Mirror* one) { return one->report.hangs(); });
  if (AwaitsSuccessor(may_restart, std::min(kRestartWithin, give_up_after)) ||
      (unable.empty() &&
       AwaitsSuccessor(absent, std::min(kRebootWithin, give_up_after + kAccidentDelayMax))) ||
      (!hanging.empty() && fleet_.TimeInPhase() < kAccidentDelayMax) ||
      TimeSinceLatest(recycled) < kAliveWithin) {
    WaitFor(fmt::format("a process of {} to restart", verdict.name));
  } else if (std::ssize(harmed) > tolerated_) {
    Conclude(Outcome::kFailed, FailureText(harmed));
  } else if (is_unreliable_) {
    Conclude(Outcome::kUnknown, "it also fails without the change");
  } else {
    Conclude(Outcome::kUnknown, unable.empty() ? "it has no process that can try the change"
                                               : DescribeMirror(unable.front()->report));
  }
}

bool ServiceJudge::WorksInQuarantine() const {
  const Group spared = Only(
      mirrors_, [](const Mirror* one) { return IsInQuarantine(one) && !one->report.was_broken(); });
  const Group lost = Only(spared, [this](const Mirror* one) { return fleet_.IsOverdue(*one); });
  return std::ranges::any_of(spared,
                             [this](const Mirror* one) {
                               return AgeOf(one) >= kRestartWithin / 2 && !fleet_.IsBystander(*one);
                             }) ||
         Only(spared, HasLeft).size() >= kControlRuns * (1 + lost.size());
}

void ServiceJudge::CollectAfterCommit() {
  const Group exposed = Only(mirrors_, [this](const Mirror* one) {
    return HadChange(one) && !one->report.was_broken() && !IsInQuarantine(one);
  });
  const auto is_established = [this](const Mirror* one) {
    return !one->report.is_new() || fleet_.IsLongRunning(*one);
  };
  has_control = std::ranges::any_of(exposed, is_established) || EndsInOrder() ||
                std::ranges::count(rollout_.working_services(), kind_) > 0 || WorksInQuarantine();
  // A young process may be a job that fails by itself, so it counts only if none works.
  const bool one_works =
      std::ranges::any_of(exposed,
                          [&](const Mirror* one) {
                            if (HasLeft(one))
                              return one->last_seen_at - AgeOf(one) > fleet_.memory().phase_since;
                            return is_established(one) && fleet_.IsAlive(*one) &&
                                   (!one->report.is_idle() || HasRead(one));
                          }) ||
      std::ranges::any_of(mirrors_, HasRunWithChange);
  for (const Mirror* const one : exposed) {
    if (one->report.is_unconfirmed() &&
        one->last_seen_at >= fleet_.memory().phase_since - kSuddenWithin)
      losses.push_back(one);
    if (!fleet_.IsOverdue(*one) || (one_works && !is_established(one))) continue;
    (fleet_.IsLost(*one) ? losses : overdue).push_back(one);
  }
  std::set<uint64_t> crash_ids;
  crashes = Only(mirrors_, [&](const Mirror* one) {
    const CensusReport& report = one->report;
    // An older member reports neither crash ids nor services.
    return report.state() == CensusReport::CRASHED &&
           (report.crash() != 0 ? crash_ids.insert(report.crash()).second
                                : kind_ == 0 && !fleet_.IsChosen(*one));
  });
  awaits_second_try = !crashes.empty() && std::ranges::none_of(mirrors_, HasRead) &&
                      std::ranges::all_of(crashes, [this](const Mirror* one) {
                        return one->report.in_short_quarantine() &&
                               fleet_.TimeSinceReport(*one) < kAccidentDelayMax;
                      });
}

void ServiceJudge::JudgeAfterCommit() {
  // If the trial was cut short, the commit has taken its place.
  const Group harmed = Only(losses, [this](const Mirror* one) {
    return one->report.is_unconfirmed() ||
           (rollout_.hurried() && IsSteady(one) && !one->report.is_idle() &&
            one->last_seen_at < fleet_.memory().phase_since + kAliveWithin);
  });
  const auto works = [this](const Mirror* one) {
    return fleet_.IsAlive(*one) && !one->report.is_broken();
  };
  absl::Duration used;
  for (const Mirror* const one : mirrors_) used += absl::Milliseconds(one->report.used_ms());
  const bool has_run = std::ranges::any_of(mirrors_, HasRunWithChange);
  if (FailsWithoutControl() && harmed.empty()) {
    Conclude(Outcome::kUnknown, "it keeps failing, but was not seen to work without the change");
  } else if (!has_run && std::ranges::none_of(fleet_.services().at(kind_), works)) {
    std::ssize(harmed) > tolerated_
        ? Conclude(Outcome::kFailed, FailureText(harmed))
        : Conclude(Outcome::kUnknown, "none of its processes is running or healthy");
  } else if (has_run || used >= step_time_ / 2) {
    Conclude(Outcome::kPassed, "");
  } else {
    Conclude(Outcome::kUnknown, "it is not known to have read the change");
  }
}

std::string ServiceName(const FleetStatus& fleet, uint32_t kind) {
  const auto found = fleet.memory().service_names.find(kind);
  std::string name = found != fleet.memory().service_names.end() ? found->second : "";
  if (fleet.rollout().rule().services().empty()) name.erase(name.find_last_not_of("-_. ") + 1);
  return name.empty() ? "a service" : name;
}

// Stops the rollout because of these mirrors, and fails their services.
void Blame(const FleetStatus& fleet, const Group& mirrors, ChangeFault fault, FleetVerdict* all) {
  all->failure = FailureText(mirrors);
  all->fault = fault;
  std::map<uint32_t, Group> by_service;
  for (const Mirror* const one : mirrors) by_service[one->report.kind()].push_back(one);
  auto service = all->services.begin();
  for (const auto& entry : fleet.services()) {
    if (by_service.contains(entry.first))
      *service = {.name = service->name,
                  .result = Outcome::kFailed,
                  .why = FailureText(by_service[entry.first])};
    ++service;
  }
}

void ListServices(const v1::Rule& rule, FleetVerdict* all) {
  for (const std::string& name : rule.services()) {
    if (std::ranges::count(all->services, name, &ServiceVerdict::name) == 0)
      all->services.push_back({.name = name, .why = "it has no mirror of the changed keys"});
  }
  std::ranges::stable_sort(
      all->services, {}, [](const ServiceVerdict& one) { return std::tie(one.result, one.name); });
  for (const ServiceVerdict& one : all->services) {
    if (all->progress.services_size() == kListedServicesMax) break;
    v1::RolloutProgress::Service* const listed = all->progress.add_services();
    listed->set_name(one.name);
    listed->set_verdict(
        std::array{"failed", "unknown", "passed"}.at(static_cast<size_t>(one.result)));
    listed->set_why(one.why);
  }
}

}  // namespace

absl::Duration TimeCovered(Group mirrors, uint32_t (CensusReport::*milliseconds)() const) {
  std::ranges::sort(mirrors, std::greater(), &Mirror::last_seen_at);
  absl::Duration total;
  absl::Duration counted_from = absl::InfiniteDuration();
  for (const Mirror* const one : mirrors) {
    const absl::Duration start =
        one->last_seen_at - absl::Milliseconds((one->report.*milliseconds)());
    if (start >= counted_from) continue;
    total += std::min(one->last_seen_at, std::exchange(counted_from, start)) - start;
  }
  return total;
}

FleetVerdict JudgeFleet(const FleetStatus& fleet, const MirrorFilter& may_be_chosen) {
  const v1::Rollout& rollout = fleet.rollout();
  const bool is_trial = rollout.state() == v1::Rollout::TRYING;
  FleetVerdict all;
  Group counted;
  Group overdue;
  Group crashes;
  Group exits;
  for (const auto& [id, one] : fleet.memory().mirrors) {
    if (is_trial && one.report.canary() && fleet.IsChosen(one) &&
        (one.report.state() == CensusReport::CRASHED || one.report.is_unconfirmed() ||
         fleet.IsLost(one)))
      counted.push_back(&one);
  }
  all.losses = counted;
  for (const auto& entry : fleet.services()) {
    ServiceJudge judge(fleet, entry.first);
    judge.verdict.name = ServiceName(fleet, entry.first);
    judge.verdict.kind = entry.first;
    judge.Judge(may_be_chosen);
    if (judge.verdict.result == Outcome::kFailed) {
      all.failure = judge.verdict.why;
      all.fault = judge.fault;
    }
    if (is_trial && all.working.size() < kWorkingServicesMax && judge.WorksOnTrial())
      all.working.push_back(entry.first);
    if (judge.FailsWithoutControl())
      all.warning = fmt::format("no verdict for {}: {}", judge.verdict.name, judge.verdict.why);
    all.services.push_back(std::move(judge.verdict));
    AppendMirrors(judge.losses, &all.losses);
    AppendMirrors(judge.retired, &all.retired);
    AppendMirrors(judge.exits, &exits);
    all.may_still_fail |= judge.awaits_second_try;
    if (!judge.has_control) continue;
    AppendMirrors(judge.losses, &counted);
    AppendMirrors(judge.overdue, &overdue);
    AppendMirrors(judge.crashes, &crashes);
  }
  const Group& objectors = fleet.objectors();
  fleet.FillProgress({objectors, crashes, all.losses, exits}, &all.progress);
  const int64_t silent = std::ranges::count_if(
      all.losses, [](const Mirror* one) { return FleetStatus::IsRunning(*one); });
  all.progress.set_silent(silent);
  all.progress.set_failed(std::ssize(objectors) + std::ssize(crashes) + std::ssize(all.losses) -
                          silent);
  const int64_t allowed =
      AccidentsAllowed(rollout, is_trial ? rollout.chosen_size() : all.progress.mirrors() + silent);
  if (std::cmp_greater(objectors.size(), rollout.rule().tolerate())) {
    // A rejection on trial has harmed no process, so it may be repeated freely. After the commit it
    // holds back a running process's updates, which is risked once more (Rollout S13).
    const bool did_harm = std::ranges::any_of(objectors, [&](const Mirror* one) {
      // Only a mirror that has earlier data to serve reports that it is broken.
      const bool cannot_start = !fleet.IsLongRunning(*one) && !one->report.is_broken();
      return one->report.state() == CensusReport::BAD ||
             (!is_trial && (cannot_start || rollout.plain() || rollout.is_suspected()));
    });
    const ChangeFault otherwise = is_trial ? ChangeFault::kNone : ChangeFault::kSuspected;
    Blame(fleet, objectors, did_harm ? ChangeFault::kFailed : otherwise, &all);
  } else if (fleet.CountAccidents(crashes) > allowed) {
    // A crash also leaves a silent mirror, so the two counts are not added.
    Blame(fleet, crashes, ChangeFault::kFailed, &all);
  } else if (fleet.CountAccidents(counted) > allowed) {
    const bool is_unconfirmed = std::ranges::all_of(
        counted, [](const Mirror* one) { return one->report.is_unconfirmed(); });
    Blame(fleet, counted, is_unconfirmed ? ChangeFault::kSuspected : ChangeFault::kFailed, &all);
  }
  AppendMirrors(counted, &overdue);
  all.may_still_fail |= fleet.CountAccidents(overdue) > allowed;
  ListServices(rollout.rule(), &all);
  return all;
}

}  // namespace holdfast::server
