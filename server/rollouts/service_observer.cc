#include "server/rollouts/service_observer.h"

#include <algorithm>
#include <iterator>
#include <set>
#include <utility>

#include "server/rollouts/timing.h"

namespace holdfast::server {
namespace {

using CensusReport = v1::Census::Mirror;
using Mirror = FleetStatus::Mirror;
using Group = FleetStatus::Group;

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

// Compares how the processes of one service have fared with the change and without it.
class ServiceObserver {
 public:
  ServiceObserver(const FleetStatus& fleet, uint32_t kind)
      : fleet_(fleet), kind_(kind), mirrors_(fleet.services().at(kind)) {
    std::erase_if(mirrors_, [](const Mirror* one) {
      return one->report.opts_out() && !one->report.is_unconfirmed();
    });
  }

  ObservedService Run(const MirrorFilter& may_be_chosen) && {
    CollectControl();
    CountFailedStarts();
    if (is_unreliable_ && !seen_.is_job)
      std::erase_if(mirrors_, [this](const Mirror* one) { return !fleet_.IsLongRunning(*one); });
    if (!is_trial_) {
      CollectAfterCommit();
      ObserveAfterCommit();
      return std::move(seen_);
    }
    eligible_ = Only(mirrors_, [&](const Mirror* one) { return may_be_chosen(*one); });
    CollectOnTrial();
    ObserveServedTime();
    ObserveChosen();
    ObserveCandidates();
    ObserveRestarts();
    if (seen_.is_job) ObserveJob();
    ObserveDropouts();
    return std::move(seen_);
  }

 private:
  bool HadChange(const Mirror* mirror) const;
  bool Works(const Mirror* mirror) const {
    return fleet_.IsAlive(*mirror) && !mirror->report.is_broken();
  }
  void CollectControl();
  void CountFailedStarts();
  bool IsJob() const;
  bool EndsInOrder() const { return usual_losses_.empty() && usual_exits_.size() > 1; }
  bool FailsOften() const { return usual_losses_.size() * kControlRuns > usual_exits_.size(); }

  void CollectOnTrial();
  bool LastsWithoutChange() const;
  void ObserveServedTime();
  void ObserveChosen();
  void ObserveCandidates();
  void ObserveRestarts();
  void ObserveJob();
  void ObserveDropouts();
  bool MayRiskRun() const;

  bool WorksInQuarantine() const;
  void CollectAfterCommit();
  void ObserveAfterCommit();

  // Keeps these mirrors as the examples of the row, and returns whether there are any.
  bool Shows(VerdictRow row, Group mirrors) {
    return !(seen_.examples[row] = std::move(mirrors)).empty();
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
  Group eligible_;  // Those that the current step may choose.
  Group chosen_;
  Group losses_;
  Group dropouts_;  // `losses_`, and the unusual exits.
  // The control: how processes have ended that did not have the change.
  Group usual_exits_;
  Group usual_losses_;
  bool is_unreliable_ = false;  // Short processes fail one after the other without the change.
  ObservedService seen_;
  TrialObservations& trial_ = seen_.on_trial;
};

bool ServiceObserver::HadChange(const Mirror* mirror) const {
  if (is_trial_) return fleet_.HadChangeOnTrial(*mirror);
  const bool has_ended = HasLeft(mirror) || mirror->report.has_failed();
  return mirror->last_seen_at >=
         fleet_.memory().phase_since - (has_ended ? absl::ZeroDuration() : kAliveWithin);
}

void ServiceObserver::CollectControl() {
  for (const Mirror* const one : mirrors_) {
    if (HadChange(one)) continue;
    if (HasLeft(one)) usual_exits_.push_back(one);
    if (!fleet_.IsLongRunning(*one) &&
        (fleet_.IsOverdue(*one) || one->report.state() == CensusReport::CRASHED))
      usual_losses_.push_back(one);
  }
  seen_.is_job = is_trial_ && IsJob();
  if (usual_losses_.empty()) return;
  const auto [first, last] = std::ranges::minmax(usual_losses_, {}, &Mirror::last_seen_at);
  is_unreliable_ =
      last->last_seen_at - AgeOf(last) > first->last_seen_at + kSuddenWithin && FailsOften();
}

void ServiceObserver::CountFailedStarts() {
  seen_.failed_starts = std::ranges::count_if(mirrors_, [this](const Mirror* one) {
    const CensusReport& report = one->report;
    if (IsSteady(one)) return false;
    if (is_trial_) return report.started_with_change() && fleet_.IsLossOnTrial(*one);
    const bool has_no_data = report.rejects_at_start() && !report.is_broken();
    return one->last_seen_at - AgeOf(one) >= fleet_.memory().phase_since &&
           (has_no_data || fleet_.IsLost(*one));
  });
}

bool ServiceObserver::IsJob() const {
  Group runs = usual_exits_;
  AppendMirrors(usual_losses_, &runs);
  // Every run of a test instance has the change.
  AppendMirrors(Only(mirrors_,
                     [this](const Mirror* one) {
                       return fleet_.IsTestInstance(*one) && HasRunWithChange(one) &&
                              !IsSteady(one);
                     }),
                &runs);
  std::erase_if(runs, [](const Mirror* one) { return !one->report.has_is_starting(); });
  if (runs.empty()) return false;
  const absl::Duration longest = 2 * AgeOf(std::ranges::max(runs, {}, AgeOf)) + 2 * kSuddenWithin;
  return std::ranges::none_of(mirrors_, [&](const Mirror* one) {
    if (one->report.started_with_change()) return AgeOf(one) > longest + step_time_;
    return IsSteady(one) || AgeOf(one) > longest;
  });
}

void ServiceObserver::CollectOnTrial() {
  // A parent's mirror restarts at each fork, which says nothing about the life of its workers.
  absl::Duration usual_age = absl::InfiniteDuration();
  absl::Duration usual_age_of_readers = absl::InfiniteDuration();
  for (const Mirror* const one : usual_exits_) {
    usual_age = std::min(usual_age, AgeOf(one));
    if (!one->report.is_idle() && !IsBrief(one))
      usual_age_of_readers = std::min(usual_age_of_readers, AgeOf(one));
  }
  const bool may_be_job =
      usual_exits_.empty() && (seen_.is_job || std::ranges::none_of(mirrors_, IsSteady));
  chosen_ = Only(mirrors_, [this](const Mirror* one) { return fleet_.IsChosen(*one); });
  for (const Mirror* const one : chosen_) {
    const CensusReport& report = one->report;
    if (fleet_.IsLossOnTrial(*one)) losses_.push_back(one);
    if (!HasLeft(one) || (fleet_.IsBystander(*one) && HadChange(one))) continue;
    // A required check may restart its test instances, and judges them itself.
    const bool is_usual =
        !HadChange(one) || fleet_.IsTestInstance(*one) ||
        (report.started_with_change() && may_be_job) ||
        2 * AgeOf(one) >=
            (HasRead(one) && !report.started_with_change() ? usual_age_of_readers : usual_age) ||
        absl::Milliseconds(report.served_ms()) >= step_time_;
    (is_usual ? seen_.retired : seen_.exits).push_back(one);
  }
  dropouts_ = losses_;
  AppendMirrors(seen_.exits, &dropouts_);
  seen_.has_begun = !chosen_.empty();
  seen_.works =
      EndsInOrder() || std::ranges::any_of(mirrors_, [this](const Mirror* one) {
        return fleet_.IsAlive(*one) && fleet_.IsLongRunning(*one) && !one->report.was_broken();
      });
}

// A process has to outlive the dropouts without the change, or several have to end in order.
bool ServiceObserver::LastsWithoutChange() const {
  if (dropouts_.empty()) return true;
  const absl::Duration age = std::max(
      kLongRunningMin, std::min(2 * AgeOf(std::ranges::min(dropouts_, {}, AgeOf)), step_time_));
  const auto outlives_them = [&](const Mirror* one) {
    return !one->report.has_up_ms() ||
           (!fleet_.IsBystander(*one) &&
            AgeOf(one) - absl::Milliseconds(one->report.served_ms()) >= age);
  };
  return std::ranges::any_of(mirrors_, outlives_them) ||
         Only(usual_exits_, [this](const Mirror* one) {
           return !fleet_.IsBystander(*one);
         }).size() >= kControlRuns * (1 + usual_losses_.size());
}

void ServiceObserver::ObserveServedTime() {
  Group& witnesses = seen_.witnesses;
  witnesses = Only(chosen_, [this](const Mirror* one) {
    return fleet_.CanTry(*one) && !fleet_.IsBystander(*one);
  });
  AppendMirrors(seen_.retired, &witnesses);
  const absl::Duration served = seen_.served = TimeCovered(witnesses);
  // If the only readers have retired too soon, their successors get one more step time to read.
  const absl::Duration used = TimeCovered(witnesses, &CensusReport::used_ms);
  trial_.has_read =
      used >= step_time_ / 2 || std::ranges::any_of(witnesses, [&](const Mirror* one) {
        return HasRead(one) && (!HasLeft(one) || served < 2 * step_time_);
      });
  seen_.time_left = step_time_ - served;
  if (trial_.has_read) seen_.time_left = std::max(seen_.time_left, step_time_ / 2 - used);
  trial_.has_served = seen_.time_left <= absl::ZeroDuration();
  seen_.blocks_others = !losses_.empty() || std::ranges::any_of(seen_.exits, EndedSuddenly) ||
                        (seen_.retired.empty() && seen_.exits.empty() &&
                         served < std::min(step_time_, kSuddenWithin));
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
  trial_.ends_too_soon = std::ranges::any_of(seen_.retired, ended_long_ago) &&
                         std::ranges::none_of(mirrors_, is_steady);
}

void ServiceObserver::ObserveChosen() {
  Group quarantined;
  for (const Mirror* const one : chosen_) {
    const CensusReport& report = one->report;
    if (fleet_.IsOnTrial(report.id())) {
      if (!fleet_.IsBystander(*one))
        (fleet_.IsAlive(*one) ? trial_.is_on_trial : trial_.is_silent) = true;
    } else if (report.in_short_quarantine() && fleet_.IsAlive(*one)) {
      quarantined.push_back(one);
    } else if (report.is_unconfirmed() && fleet_.TimeSinceReport(*one) < kAliveWithin) {
      trial_.is_reloading = true;
    }
  }
  trial_.is_quarantined = Shows(VerdictRow::kQuarantined, std::move(quarantined));
  // Unlike a process that has crashed, a program that a reload has stopped may not come back.
  const Group& stopped = seen_.examples[VerdictRow::kLastMachine] =
      Only(losses_, [](const Mirror* one) { return one->report.is_unconfirmed(); });
  trial_.has_one_machine_left =
      std::ssize(stopped) > tolerated_ &&
      std::ranges::count_if(mirrors_, [this](const Mirror* one) { return Works(one); }) == 1;
}

void ServiceObserver::ObserveCandidates() {
  for (const Mirror* const one : eligible_) {
    if (fleet_.IsChosen(*one) || !fleet_.CanTry(*one)) continue;
    // A process that has only just started may end before the offer could reach it.
    const bool is_young =
        one->report.is_new() && AgeOf(one) + fleet_.TimeSinceReport(*one) < kSuddenWithin / 2;
    trial_.expects_candidate |= !is_young || !dropouts_.empty();
    if (!is_young && !fleet_.IsBystander(*one)) seen_.candidates.push_back(one);
  }
  trial_.is_busy = Shows(VerdictRow::kBusy, Only(eligible_, [this](const Mirror* one) {
                           return fleet_.IsAlive(*one) && one->report.tries_other_change() &&
                                  one->report.state() == CensusReport::UNABLE;
                         }));
}

void ServiceObserver::ObserveRestarts() {
  const bool has_unable =
      Shows(VerdictRow::kCannotTry, Only(fleet_.services().at(kind_), [this](const Mirror* one) {
              return fleet_.IsAlive(*one) && one->report.state() == CensusReport::UNABLE;
            }));
  const Group may_restart = Only(dropouts_, [&](const Mirror* one) {
    if (HasLeft(one)) return IsSteady(one) || EndedSuddenly(one);
    return !one->report.is_unconfirmed() && (FleetStatus::IsRunning(*one) || !has_unable);
  });
  const Group recycled = Only(
      eligible_, [](const Mirror* one) { return HasLeft(one) && AgeOf(one) >= kSuddenWithin; });
  const bool lasts = LastsWithoutChange();
  // No other process can show that these were accidents.
  const Group harmed = Only(dropouts_, [&](const Mirror* one) {
    if (HasLeft(one)) return IsSteady(one) && EndedSuddenly(one);
    const bool ignored_it = FleetStatus::IsRunning(*one) && !HasRead(one) &&
                            one->report.unused_keys() > 0 &&
                            absl::Milliseconds(one->report.served_ms()) >= kSuddenWithin;
    return !ignored_it && (lasts || !one->report.is_new() || !usual_exits_.empty());
  });
  const absl::Duration give_up_after = absl::Milliseconds(rollout_.rule().give_up_ms());
  const Group absent =
      Only(harmed, [](const Mirror* one) { return one->report.state() <= CensusReport::LEFT; });
  const Group hanging = Only(eligible_, [](const Mirror* one) { return one->report.hangs(); });
  trial_.may_restart =
      AwaitsSuccessor(may_restart, std::min(kRestartWithin, give_up_after)) ||
      (!has_unable &&
       AwaitsSuccessor(absent, std::min(kRebootWithin, give_up_after + kAccidentDelayMax))) ||
      (!hanging.empty() && fleet_.TimeInPhase() < kAccidentDelayMax) ||
      TimeSinceLatest(recycled) < kAliveWithin;
  trial_.has_lost_process = std::ssize(harmed) > tolerated_;
  seen_.examples[VerdictRow::kNoSurvivor] = harmed;
}

// A job reads its data at its start, so one whole run with the change is its trial (Rollout D9).
void ServiceObserver::ObserveJob() {
  const Group runs =
      Only(seen_.retired, [](const Mirror* one) { return one->report.started_with_change(); });
  if (!runs.empty()) {
    // The exit code comes later if the job has closed its client. A test instance may always have a
    // recent run.
    trial_.job_is_ending = std::ranges::all_of(runs, [this](const Mirror* one) {
      return AgeOf(one) + fleet_.TimeSinceReport(*one) <
             std::clamp(step_time_, kSuddenWithin, kLongRunningMin);
    });
    // Workers that follow each other without a pause also have to serve the step time.
    const auto is_alive = [this](const Mirror* one) { return fleet_.IsAlive(*one); };
    if (TimeSinceLatest(dropouts_) < TimeSinceLatest(runs) ||
        (TimeSinceLatest(runs) < step_time_ && std::ranges::any_of(mirrors_, is_alive)))
      return;
    trial_.has_served = true;
    trial_.has_read = std::ranges::any_of(seen_.retired, HasRead);
    return;
  }
  if (trial_.is_on_trial || trial_.is_silent || trial_.is_quarantined || trial_.is_reloading)
    return;
  const ControllerMemory& memory = fleet_.memory();
  const auto awaited = memory.job_awaited_since.find(kind_);
  if (TimeSinceLatest(eligible_) > std::max(step_time_, kMirrorLostAfter) + kAliveWithin ||
      (dropouts_.empty() && fleet_.services().size() > 1 &&
       awaited != memory.job_awaited_since.end() &&
       memory.last_round - awaited->second > 3 * std::max(step_time_, kMirrorLostAfter)))
    return;
  trial_.awaits_run = true;
  seen_.candidates = Only(eligible_, [this](const Mirror* one) {
    return one->report.is_starting() && fleet_.CanTry(*one) && !fleet_.IsChosen(*one) &&
           fleet_.TimeSinceReport(*one) < kSuddenWithin / 2;
  });
}

// The change may be the fix of a job that keeps failing, but the failure of its run is a loss like
// any other. So it gets one run only if nothing but jobs could try the change.
bool ServiceObserver::MayRiskRun() const {
  const bool has_run_ahead = trial_.awaits_run || trial_.is_on_trial || trial_.is_silent ||
                             trial_.job_is_ending || trial_.has_served;
  return has_run_ahead && dropouts_.empty() &&
         std::ranges::none_of(fleet_.memory().mirrors, [this](const auto& entry) {
           const Mirror& one = entry.second;
           return fleet_.IsLossOnTrial(one) ||
                  (IsSteady(&one) && fleet_.CanTry(one) && !one.report.canary());
         });
}

// Every loss counts. The control only decides whether a further process is put at risk.
void ServiceObserver::ObserveDropouts() {
  trial_.exits_early = std::ssize(seen_.exits) > tolerated_ + 2 + rollout_.chosen_size() / 10;
  seen_.examples[VerdictRow::kExitsEarly] = seen_.exits;
  const bool has_lost_short_process = !std::ranges::all_of(losses_, IsSteady);
  const bool is_in_doubt = (trial_.exits_early || has_lost_short_process) && !LastsWithoutChange();
  const absl::Duration control_time =
      kRestartWithin + (trial_.exits_early ? step_time_ : absl::ZeroDuration());
  const bool is_left_out = is_unreliable_ && (seen_.is_job ? !MayRiskRun() : mirrors_.empty());
  trial_.lacks_comparison =
      is_in_doubt && !is_left_out && TimeSinceLatest(dropouts_) < control_time;
  trial_.fails_anyway =
      is_left_out || (is_in_doubt && FailsOften() && std::ranges::none_of(mirrors_, IsSteady));
}

bool ServiceObserver::WorksInQuarantine() const {
  const Group spared = Only(
      mirrors_, [](const Mirror* one) { return IsInQuarantine(one) && !one->report.was_broken(); });
  const Group lost = Only(spared, [this](const Mirror* one) { return fleet_.IsOverdue(*one); });
  return std::ranges::any_of(spared,
                             [this](const Mirror* one) {
                               return AgeOf(one) >= kRestartWithin / 2 && !fleet_.IsBystander(*one);
                             }) ||
         Only(spared, HasLeft).size() >= kControlRuns * (1 + lost.size());
}

void ServiceObserver::CollectAfterCommit() {
  const Group exposed = Only(mirrors_, [this](const Mirror* one) {
    return HadChange(one) && !one->report.was_broken() && !IsInQuarantine(one);
  });
  const auto is_established = [this](const Mirror* one) {
    return !one->report.is_new() || fleet_.IsLongRunning(*one);
  };
  seen_.has_control = std::ranges::any_of(exposed, is_established) || EndsInOrder() ||
                      std::ranges::count(rollout_.working_services(), kind_) > 0 ||
                      WorksInQuarantine();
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
      seen_.losses.push_back(one);
    if (!fleet_.IsOverdue(*one) || (one_works && !is_established(one))) continue;
    (fleet_.IsLost(*one) ? seen_.losses : seen_.overdue).push_back(one);
  }
  std::set<uint64_t> crash_ids;
  seen_.crashes = Only(mirrors_, [&](const Mirror* one) {
    const CensusReport& report = one->report;
    return report.state() == CensusReport::CRASHED && report.crash() != 0 &&
           crash_ids.insert(report.crash()).second;
  });
  seen_.awaits_second_try = !seen_.crashes.empty() && std::ranges::none_of(mirrors_, HasRead) &&
                            std::ranges::all_of(seen_.crashes, [this](const Mirror* one) {
                              return one->report.in_short_quarantine() &&
                                     fleet_.TimeSinceReport(*one) < kAccidentDelayMax;
                            });
}

void ServiceObserver::ObserveAfterCommit() {
  // If the trial was cut short, the commit has taken its place.
  const Group& harmed = seen_.examples[VerdictRow::kNoSurvivor] =
      Only(seen_.losses, [this](const Mirror* one) {
        return one->report.is_unconfirmed() ||
               (rollout_.hurried() && IsSteady(one) && !one->report.is_idle() &&
                one->last_seen_at < fleet_.memory().phase_since + kAliveWithin);
      });
  absl::Duration used;
  for (const Mirror* const one : mirrors_) used += absl::Milliseconds(one->report.used_ms());
  const bool has_run = std::ranges::any_of(mirrors_, HasRunWithChange);
  const auto is_own = [this](const Mirror* one) { return one->report.kind() == kind_; };
  seen_.in_watch = {
      .has_lost_process = std::ssize(harmed) > tolerated_,
      .fails_as_newcomer = Shows(VerdictRow::kNewcomer, Only(fleet_.newcomers_that_fail(), is_own)),
      .never_worked =
          !seen_.has_control && usual_losses_.empty() && fleet_.CountAccidents(seen_.losses) > 1,
      .has_failed_starts = seen_.failed_starts > 0,
      .is_running =
          has_run || std::ranges::any_of(fleet_.services().at(kind_),
                                         [this](const Mirror* one) { return Works(one); }),
      .has_read = has_run || used >= step_time_ / 2};
}

}  // namespace

ObservedService ObserveService(const FleetStatus& fleet, uint32_t kind,
                               const MirrorFilter& may_be_chosen) {
  return ServiceObserver(fleet, kind).Run(may_be_chosen);
}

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

}  // namespace holdfast::server
