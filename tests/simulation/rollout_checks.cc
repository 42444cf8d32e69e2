// Checks the outcomes of the operator's configuration changes (G6, G9, G10, G11 and G15).
//
// These checks need one complete history, so they skip runs with a recovery. A violation's name
// includes its circumstances, so that one kind of violation does not hide another.
#include <algorithm>
#include <set>

#include "tests/simulation/rollout_records.h"
#include "tests/simulation/steps.h"
#include "tests/simulation/values.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

using End = RolloutRecord::End;

// The maximum number of processes that one bad value may harm before its commit (G9).
constexpr size_t kHarmedOnTrialMax = 2;
// An earlier event may still affect a rollout for this long.
constexpr absl::Duration kEarlierEventWindow = absl::Seconds(90);
// A watch shows a change within this time of its acknowledgement, if the cluster is healthy.
constexpr absl::Duration kWatchLag = absl::Seconds(1);

const State kHarmlessCommitted("a harmless rollout is committed");
const State kHarmlessMeetsIncident("a harmless rollout meets a restart or an accident");
const State kHarmfulHalted("a harmful rollout is halted");
const State kHarmfulReverted("a harmful rollout is reverted");
const State kHaltedByOperator("the operator halts a rollout");

class RolloutChecker {
 public:
  explicit RolloutChecker(const World& world) : world_(world) {}

  void Check() const {
    for (const auto& [id, rollout] : rollouts_) {
      CheckRecord(rollout);
      if (rollout.end == End::kNone || !world_.IsHealthy(rollout.proposed_at, rollout.ended_at))
        continue;
      CheckStepTime(rollout);
      const std::string harmful = HarmfulValueOf(rollout);
      harmful.empty() ? CheckHarmless(rollout) : CheckHarmful(rollout, harmful);
    }
    CheckRepeatedHarm();
    for (const Command& command : world_.seen.commands) {
      if (command.exit_code != 0) continue;
      if (command.kind == Command::Kind::kHalt) CheckHalt(command);
      if (command.desired.empty() || !command.waits) continue;
      CheckResult(command);
      CheckNotOverwritten(command);
    }
  }

 private:
  // Returns a harmful value that the rollout introduces, or an empty string. Ignores a value that
  // the key already had.
  std::string HarmfulValueOf(const RolloutRecord& rollout) const {
    for (const auto& [key, value] : rollout.changes) {
      if (value.has_value() && IsHarmful(*value) && value != timeline_.ValueAt(key, rollout.id))
        return *value;
    }
    return "";
  }

  bool HasCommand(const RolloutRecord& rollout, const std::set<Command::Kind>& kinds) const {
    return std::ranges::any_of(world_.seen.commands, [&](const Command& command) {
      const bool is_unrelated =
          !command.desired.empty() && InRange(command.desired.begin()->first, kFreeConfig);
      return kinds.contains(command.kind) && !is_unrelated && command.began <= rollout.ended_at &&
             command.ended >= rollout.proposed_at;
    });
  }

  bool MeetsIncident(const RolloutRecord& rollout) const {
    return std::ranges::any_of(world_.seen.incidents, [&](const Incident& incident) {
      return incident.at >= rollout.proposed_at && incident.at <= rollout.ended_at;
    });
  }

  size_t CountIncidents(const RolloutRecord& rollout, Incident::Kind kind) const {
    return std::ranges::count_if(world_.seen.incidents, [&](const Incident& incident) {
      return incident.kind == kind && incident.at <= rollout.ended_at;
    });
  }

  std::set<int> HarmedBy(const std::string& value, bool on_trial, Moment from, Moment to) const {
    std::set<int> processes;
    for (const Harm& harm : world_.seen.harms) {
      if (harm.value == value && harm.on_trial == on_trial && harm.at >= from && harm.at <= to)
        processes.insert(harm.process);
    }
    return processes;
  }

  // Returns the processes that `value` has harmed in the trial of this rollout. While the rollout
  // was waiting, an earlier one may have tried the same value.
  std::set<int> HarmedOnTrial(const RolloutRecord& rollout, const std::string& value) const {
    Moment from = rollout.proposed_at;
    for (const auto& [id, earlier] : rollouts_) {
      if (id < rollout.id && earlier.ended_at <= rollout.ended_at)
        from = std::max(from, earlier.ended_at);
    }
    return HarmedBy(value, true, from, rollout.ended_at);
  }

  // Returns whether another bad value may have left the applications crashed, hanging or rejecting
  // updates.
  bool FollowsHarm(const RolloutRecord& rollout, const std::string& own) const {
    return std::ranges::any_of(world_.seen.harms, [&](const Harm& harm) {
      return harm.at <= rollout.ended_at && (harm.value != own || harm.at < rollout.proposed_at);
    });
  }

  // Returns whether an application rejected the stored value of a changed key during the trial. Its
  // mirror then takes the change for a fix, and validates it without serving it.
  bool IsTakenForFix(const RolloutRecord& rollout) const {
    return std::ranges::any_of(world_.seen.reads, [&](const ObservedRead& read) {
      if (!read.path.starts_with("app") || read.ended < rollout.proposed_at + kWatchLag ||
          timeline_.RevisionAt(read.ended) >= rollout.committed_revision)
        return false;
      return std::ranges::any_of(rollout.changes, [&](const auto& change) {
        const Version* const stored = timeline_.Find(change.first, rollout.id);
        return stored != nullptr && stored->revision > read.revision;
      });
    });
  }

  Moment SteadyReadAfter(Moment time) const {
    const auto read = world_.seen.steady_reads.lower_bound(time);
    return read != world_.seen.steady_reads.end() ? *read : kNever;
  }

  void CheckRecord(const RolloutRecord& rollout) const {
    if (rollout.committed_revision == 0) return;
    for (const auto& [key, value] : rollout.changes) {
      // A key that already has its value when the rollout starts leaves the change at that time.
      const Version* const entry = timeline_.Find(
          fmt::format("holdfast/sets/{}/{}", rollout.id, key), rollout.committed_revision - 1);
      const bool has_left = entry != nullptr && !entry->value.has_value();
      const int64_t revision = has_left ? entry->revision : rollout.committed_revision;
      // A large value is abbreviated differently when it is part of a proposal.
      if (timeline_.ValueAt(key, revision) == value || key.ends_with("large")) continue;
      ReportViolation("G15/committed-change-is-missing",
                      "rollout {} is committed, but {} is not as proposed", rollout.id, key);
    }
    const auto served = world_.seen.served_fail_closed.lower_bound(rollout.committed_revision);
    if (served != world_.seen.served_fail_closed.end() && *served < rollout.reverted_revision &&
        !HasCommand(rollout, {Command::Kind::kHalt})) {
      ReportViolation("G6/revert-undoes-revocation",
                      "a fail-closed mirror served rollout {}, and it was reverted: {}", rollout.id,
                      rollout.outcome);
    }
  }

  void CheckStepTime(const RolloutRecord& rollout) const {
    const auto trial = world_.seen.trials.find(rollout.id);
    if (trial == world_.seen.trials.end() || rollout.committed_revision == 0 ||
        HasCommand(rollout, {Command::Kind::kHurry}))
      return;
    if (timeline_.RevisionAt(trial->second + kStepTime - kWatchLag) >= rollout.committed_revision) {
      ReportViolation("G9/step-is-cut-short",
                      "rollout {} was committed right after its trial began at {}", rollout.id,
                      SecondsText(trial->second));
    }
  }

  void CheckHarmful(const RolloutRecord& rollout, const std::string& value) const {
    if (rollout.end == End::kHalted) kHarmfulHalted.Reach();
    if (rollout.end == End::kReverted) kHarmfulReverted.Reach();
    if (FollowsHarm(rollout, value) ||
        world_.guarded.Overlap(rollout.proposed_at, rollout.ended_at))
      return;
    if (HasCommand(rollout, {Command::Kind::kHurry}) || IsTakenForFix(rollout)) {
      // One crash or hang may be an accident, and the simulated watch time ends before a second.
      const HarmKind harm = world_.settings.harm_kind;
      if (harm == HarmKind::kErrors || harm == HarmKind::kInvalid) CheckReverted(rollout, value);
      return;
    }
    const size_t on_trial = HarmedOnTrial(rollout, value).size();
    const size_t afterwards = HarmedBy(value, false, rollout.proposed_at, rollout.ended_at).size();
    Count(fmt::format("harmful rollouts that harmed {} processes", on_trial + afterwards));
    if (on_trial > kHarmedOnTrialMax)
      ReportViolation("G9/trial-harms-too-many", "{} harmed {} processes on trial", value,
                      on_trial);
    if (rollout.committed_revision == 0 || afterwards + on_trial == 0) return;
    const std::string what =
        fmt::format("rollout {} committed {}, which harmed {} processes on trial and {} afterwards",
                    rollout.id, value, on_trial, afterwards);
    if (world_.settings.harm_kind == HarmKind::kHang)
      return ReportViolation("G9/hanging-service-passes", "{}", what);
    const bool has_other_readers =
        world_.agent.host != nullptr ||
        std::ranges::any_of(world_.services, [](const Service& service) {
          return service.kind == Service::Kind::kIdle || service.kind == Service::Kind::kJob;
        });
    const bool crashed_on_trial = on_trial > 0 && world_.settings.harm_kind == HarmKind::kCrash;
    // If no application was there to try the change, it is enough that it is reverted.
    if (on_trial > 0 ||
        timeline_.RevisionAt(SteadyReadAfter(rollout.proposed_at)) < rollout.committed_revision) {
      ReportViolation(has_other_readers && on_trial == 0 ? "G9/other-reader-passes-change"
                      : has_other_readers && crashed_on_trial
                          ? "G9/other-reader-replaces-crashed-one"
                          : "G9/harmful-change-is-committed",
                      "{}", what);
    }
    CheckReverted(rollout, value);
  }

  // Checks that a committed value is reverted if it harms a process during the watch time.
  void CheckReverted(const RolloutRecord& rollout, const std::string& value) const {
    const bool is_left_alone =
        !HasCommand(rollout, {Command::Kind::kWrite, Command::Kind::kRollback}) &&
        !world_.compactions.Overlap(rollout.proposed_at, rollout.ended_at) &&
        !world_.settings.compacts_by_time &&
        !world_.overrides.Overlap(rollout.proposed_at, rollout.ended_at);
    if (rollout.end == End::kCommitted && is_left_alone &&
        !HarmedBy(value, false, rollout.proposed_at, rollout.ended_at - kWatchLag).empty()) {
      ReportViolation("G9/harmful-change-stays", "rollout {} committed {}, and was not reverted",
                      rollout.id, value);
    }
  }

  // Checks that a failed change does not keep harming processes when it is proposed again. A
  // rollout that the operator has halted does not count as failed. A part of a failed change counts
  // as a different change, because it is unknown which key did the harm.
  void CheckRepeatedHarm() const {
    std::map<decltype(RolloutRecord::changes), std::set<int>> harmed_by_change;
    for (const auto& [id, rollout] : rollouts_) {
      const std::string value = HarmfulValueOf(rollout);
      // Members that restart forget which mirrors have become unreachable.
      if (value.empty() || HasCommand(rollout, {Command::Kind::kHalt}) ||
          !world_.IsHealthy(rollout.proposed_at, rollout.ended_at))
        continue;
      std::set<int> harmed = HarmedOnTrial(rollout, value);
      if (harmed.empty()) continue;
      const auto [entry, is_first] = harmed_by_change.try_emplace(rollout.changes);
      entry->second.merge(harmed);
      if (!is_first && entry->second.size() > kHarmedOnTrialMax) {
        ReportViolation("G9/failed-content-is-tried-again",
                        "{} harmed {} processes until rollout {}", value, entry->second.size(), id);
      }
    }
  }

  // Returns whether a later proposal cancels this one, by asking that one of its keys keep its
  // current value.
  bool IsCancelledByLaterProposal(const RolloutRecord& rollout) const {
    for (const auto& [id, later] : rollouts_) {
      if (id <= rollout.id || later.proposed_at > rollout.ended_at) continue;
      for (const auto& [key, value] : later.changes) {
        if (rollout.changes.contains(key) && value == timeline_.ValueAt(key, id)) return true;
      }
    }
    return false;
  }

  void CheckHarmless(const RolloutRecord& rollout) const {
    if (rollout.end == End::kCommitted) kHarmlessCommitted.Reach();
    if (MeetsIncident(rollout)) kHarmlessMeetsIncident.Reach();
    if (MeetsIncident(rollout) && rollout.end == End::kCommitted)
      Count("harmless rollouts that met a restart or an accident, and were committed");
    if (rollout.end != End::kHalted && rollout.end != End::kReverted) return;
    if (rollout.end == End::kHalted && IsCancelledByLaterProposal(rollout)) return;
    if (rollout.outcome.starts_with("overruled") && HasCommand(rollout, {Command::Kind::kHurry}))
      return;
    // G6 takes precedence: a change for a fail-closed mirror must be pushed.
    const bool has_gateway =
        std::ranges::count(world_.services, Service::Kind::kGateway, &Service::kind) > 0;
    if (has_gateway && rollout.outcome.find("as credentials") != std::string::npos) return;
    if (HasCommand(rollout,
                   {Command::Kind::kWrite, Command::Kind::kHalt, Command::Kind::kRollback}))
      return;
    const bool has_application = std::ranges::any_of(world_.services, [&](const Service& service) {
      return service.kind == Service::Kind::kApplication &&
             service.started_at < rollout.proposed_at;
    });
    if (!has_application || world_.may_lack_space ||
        world_.guarded.Overlap(rollout.proposed_at, rollout.ended_at) ||
        world_.overrides.Overlap(rollout.proposed_at - kEarlierEventWindow, rollout.ended_at))
      return;
    // Every application may still hang on an earlier change, so that none can try this one.
    if (world_.settings.harm_kind == HarmKind::kHang && FollowsHarm(rollout, "") &&
        SteadyReadAfter(rollout.proposed_at) > rollout.ended_at)
      return;
    // The proposal may repeat a bad value that the key had at that time, and that has been reverted
    // since.
    const bool repeats_harm = std::ranges::any_of(
        rollout.changes, [](const auto& change) { return IsHarmful(change.second.value_or("")); });
    if (repeats_harm && rollout.outcome.starts_with("the same change has failed")) return;
    // The store may hold a bad value that this change does not repair.
    const Values values = timeline_.ValuesAt(kAppConfig, timeline_.RevisionAt(rollout.ended_at));
    const bool has_one_accident_at_most = CountIncidents(rollout, Incident::Kind::kAccident) <= 1;
    if (std::ranges::any_of(values, [](const auto& entry) { return IsHarmful(entry.second); })) {
      if (has_one_accident_at_most) CheckRollback(rollout, values);
      return;
    }
    if (MeetsIncident(rollout))
      Count("harmless rollouts that met a restart or an accident, and were stopped");
    if (!has_one_accident_at_most) return;
    const std::string_view violation = ViolationIfStopped(rollout);
    ReportViolation(violation, "rollout {} was {}: {}", rollout.id,
                    rollout.end == End::kHalted ? "halted" : "reverted", rollout.outcome);
  }

  // Returns the violation to report if this harmless rollout was stopped. A crash leaves a
  // quarantine behind, so it counts however long ago it was.
  std::string_view ViolationIfStopped(const RolloutRecord& rollout) const {
    if (FollowsHarm(rollout, "")) return "G10/earlier-harm-stops-change";
    if (CountIncidents(rollout, Incident::Kind::kFailedJob) > 0)
      return "G10/failing-job-stops-change";
    if (CountIncidents(rollout, Incident::Kind::kAccident) > 0)
      return "G10/one-accident-stops-change";
    return MeetsIncident(rollout) ? "G10/restarts-stop-change" : "G10/harmless-change-fails";
  }

  // A change that replaces every harmful value must be able to roll out.
  static void CheckRollback(const RolloutRecord& rollout, const Values& values) {
    if (std::ranges::all_of(values, [&](const auto& entry) {
          return !IsHarmful(entry.second) || rollout.changes.contains(entry.first);
        })) {
      ReportViolation("G10/repair-cannot-roll-out",
                      "rollout {} would have removed the harmful values: {}", rollout.id,
                      rollout.outcome);
    }
  }

  void CheckHalt(const Command& halt) const {
    kHaltedByOperator.Reach();
    const auto intended = rollouts_.find(halt.intended_rollout);
    if (intended == rollouts_.end() || intended->second.end != End::kCommitted) return;
    const RolloutRecord& rollout = intended->second;
    const int64_t revision = timeline_.RevisionAt(rollout.ended_at + kWatchLag);
    const bool stays = std::ranges::any_of(rollout.changes, [&](const auto& change) {
      const Version* const version = timeline_.Find(change.first, revision);
      return version != nullptr && version->revision == rollout.committed_revision;
    });
    if (!stays) return;
    const bool is_compacted = world_.settings.compacts_by_time ||
                              world_.compactions.Overlap(rollout.proposed_at, halt.ended);
    ReportViolation(halt.rollout != rollout.id ? "G11/halt-stops-another-rollout"
                    : is_compacted             ? "G11/halt-after-compaction-succeeds"
                                               : "G11/halted-change-stays",
                    "`{}` exited with 0 at {}, but rollout {} is committed", halt.text,
                    SecondsText(halt.ended), rollout.id);
  }

  // Checks that the keys had the desired values at some time during the command.
  void CheckResult(const Command& command) const {
    const Moment until =
        world_.IsHealthy(command.began, command.ended) ? command.ended + kWatchLag : kNever;
    const int64_t last = timeline_.RevisionAt(until);
    for (int64_t revision = timeline_.RevisionAt(command.began); revision <= last; ++revision) {
      if (std::ranges::all_of(command.desired, [&](const auto& desired_value) {
            return timeline_.ValueAt(desired_value.first, revision) == desired_value.second;
          }))
        return;
    }
    const bool met_rollout =
        command.text.starts_with("apply") && std::ranges::any_of(rollouts_, [&](const auto& entry) {
          return entry.second.proposed_at < command.began && entry.second.ended_at > command.began;
        });
    ReportViolation(met_rollout ? "G11/apply-commits-a-mixture" : "G11/state-is-not-as-asked",
                    "`{}` exited with 0 at {}", command.text, SecondsText(command.ended));
  }

  void CheckRevert(const Command& command, const RolloutRecord& rollout,
                   const std::string& key) const {
    const Version* const version = timeline_.Find(key, rollout.reverted_revision);
    if (version == nullptr || version->revision != rollout.reverted_revision) return;
    const Version* const before = timeline_.Find(key, rollout.reverted_revision - 1);
    if (before != nullptr && before->revision > rollout.committed_revision) {
      ReportViolation("G11/revert-overwrites-command",
                      "the revert of rollout {} changed {} after `{}`", rollout.id, key,
                      command.text);
    }
  }

  // Checks that nothing that was proposed before the command changes its keys afterwards.
  void CheckNotOverwritten(const Command& command) const {
    for (const auto& [id, rollout] : rollouts_) {
      if (rollout.proposed_at >= command.began || rollout.committed_revision == 0) continue;
      for (const auto& [key, desired_value] : command.desired) {
        CheckRevert(command, rollout, key);
        const Version* const version = timeline_.Find(key, rollout.committed_revision);
        if (version == nullptr || version->revision != rollout.committed_revision ||
            version->value == desired_value)
          continue;
        if (version->seen_at < command.ended + kWatchLag ||
            !world_.IsHealthy(command.began, version->seen_at))
          continue;
        const Version* const before = timeline_.Find(key, rollout.committed_revision - 1);
        const bool wrote_key = before != nullptr && before->seen_at > command.began;
        ReportViolation(
            wrote_key ? "G11/commit-overwrites-command" : "G11/command-without-effect-is-overruled",
            "`{}` exited with 0 at {}, and the earlier rollout {} changed {} at {}", command.text,
            SecondsText(command.ended), id, key, SecondsText(version->seen_at));
      }
    }
  }

  const World& world_;
  const Timeline& timeline_ = world_.cluster.stores().front().timeline;
  const std::map<int64_t, RolloutRecord> rollouts_ = RolloutsIn(timeline_);
};

}  // namespace

void CheckRollouts(const World& world) {
  if (world.cluster.stores().size() == 1 && !world.cluster.stores().front().timeline.HasGaps())
    RolloutChecker(world).Check();
}

}  // namespace holdfast::simulation
