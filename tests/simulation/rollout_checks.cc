// Checks the rollouts of /config/app/ in each store (G6, G9, G10 and G15).
#include <algorithm>
#include <set>

#include "tests/simulation/data_clients.h"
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

constexpr std::string_view kOperatorDecides = "the operator has decided its outcome";

const State kHarmlessCommitted("a harmless rollout is committed");
const State kHarmlessMeetsIncident("a harmless rollout meets a restart or an accident");
const State kHarmfulHalted("a harmful rollout is halted");
const State kHarmfulReverted("a harmful rollout is reverted");

class RolloutChecker {
 public:
  RolloutChecker(const World& world, const Store& store) : world_(world), store_(store) {
    // An inherited rollout is judged in the store in which it was proposed.
    std::erase_if(rollouts_, [&store](const auto& entry) {
      return entry.second.prefix != kAppConfig || entry.second.proposed_at < store.serves_since;
    });
  }

  void Check() const {
    for (const auto& [id, rollout] : rollouts_) {
      CheckRecord(rollout);
      CheckStepTime(rollout);
      // A proposal that has changed nothing, or was withdrawn while it waited, was never rolled
      // out.
      if (rollout.end == End::kDropped) {
        Count("proposals that never became a rollout");
        continue;
      }
      if (rollout.changes.contains(fmt::format("{}large", kAppConfig))) {
        CheckGuarded(rollout);
        continue;
      }
      const std::string harmful = HarmfulValueOf(rollout);
      harmful.empty() ? CheckHarmless(rollout) : CheckHarmful(rollout, harmful);
    }
    CheckRepeatedHarm();
  }

 private:
  // Excuses a rollout that the timeline does not have from its start to its end.
  Case IfComplete(const Case& check, const RolloutRecord& rollout) const {
    return check.Unless(rollout.end == End::kNone, "its store was replaced before its end")
        .Unless(!timeline_.HasEvents(rollout.id - 1, rollout.ended_revision), kHistoryUnknown);
  }

  bool MeetsFault(const RolloutRecord& rollout) const {
    return !world_.IsHealthy(rollout.proposed_at, rollout.ended_at);
  }

  bool HasService(const RolloutRecord& rollout, Service::Kind kind) const {
    return std::ranges::any_of(world_.services, [&](const Service& service) {
      return service.kind == kind && service.started_at < rollout.ended_at;
    });
  }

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

  size_t CountIncidents(const std::set<Incident::Kind>& kinds, Moment from, Moment to) const {
    return std::ranges::count_if(world_.seen.incidents, [&](const Incident& incident) {
      return kinds.contains(incident.kind) && incident.at >= from && incident.at <= to;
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

  bool IsHarmStored(int64_t revision) const {
    return std::ranges::any_of(timeline_.ValuesAt(kAppConfig, revision),
                               [](const auto& entry) { return IsHarmful(entry.second); });
  }

  bool FailsSilently() const {
    const HarmKind harm = world_.settings.harm_kind;
    return harm == HarmKind::kCrash || harm == HarmKind::kHang;
  }

  // Returns whether another bad value may have left the applications crashed, hanging or rejecting
  // updates.
  bool FollowsHarm(const RolloutRecord& rollout, const std::string& own) const {
    if (IsHarmStored(rollout.id)) return true;
    const Moment recent =
        rollout.proposed_at - (FailsSilently() ? 2 * kEarlierEventWindow : kHealingTime);
    return std::ranges::any_of(world_.seen.harms, [&](const Harm& harm) {
      return (!harm.on_trial || harm.at > recent) && harm.at <= rollout.ended_at &&
             (harm.value != own || harm.at < rollout.proposed_at);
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

  // Returns whether an application was in steady use during the trial.
  bool CouldBeTried(const RolloutRecord& rollout) const {
    // A trial that was skipped or cut short must not excuse itself.
    const bool is_short =
        rollout.started_at == kNever ||
        timeline_.RevisionAt(rollout.started_at + kStepTime) >= rollout.committed_revision;
    const auto read = world_.seen.steady_reads.lower_bound(
        is_short ? rollout.proposed_at - kDeliveryTime : rollout.started_at + kDeliveryTime);
    return read != world_.seen.steady_reads.end() &&
           timeline_.RevisionAt(*read) < rollout.committed_revision;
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
      IfComplete(Judge<"G15/committed-change-is-missing">(), rollout)
          .Unless(key.ends_with("large"), "the timeline abbreviates the value")
          .Expect(timeline_.ValueAt(key, revision) == value,
                  "rollout {} is committed, but {} is not as proposed", rollout.id, key);
    }
    const auto served = world_.seen.served_fail_closed.lower_bound(rollout.committed_revision);
    if (served != world_.seen.served_fail_closed.end()) {
      Judge<"G6/revert-undoes-revocation">()
          .Unless(HasCommand(rollout, {Command::Kind::kHalt}), kOperatorDecides)
          .Expect(*served >= rollout.reverted_revision,
                  "a fail-closed mirror served rollout {}, and it was reverted: {}", rollout.id,
                  rollout.outcome);
    }
  }

  void CheckStepTime(const RolloutRecord& rollout) const {
    const auto trial = world_.seen.trials.find(rollout.id);
    if (trial == world_.seen.trials.end() || rollout.committed_revision == 0) return;
    Judge<"G9/step-is-cut-short">()
        .Unless(HasCommand(rollout, {Command::Kind::kHurry}), kOperatorDecides)
        .Unless(world_.StoreDuring(trial->second, trial->second) != &store_, kBetweenStores)
        .Expect(timeline_.RevisionAt(trial->second + kStepTime - kWatchLag) <
                    rollout.committed_revision,
                "rollout {} was committed right after its trial began at {}", rollout.id,
                SecondsText(trial->second));
  }

  void CheckHarmful(const RolloutRecord& rollout, const std::string& value) const {
    if (rollout.end == End::kHalted) kHarmfulHalted.Reach();
    if (rollout.end == End::kReverted) kHarmfulReverted.Reach();
    const size_t on_trial = HarmedOnTrial(rollout, value).size();
    const size_t afterwards = HarmedBy(value, false, rollout.proposed_at, rollout.ended_at).size();
    Count(fmt::format("harmful rollouts that harmed {} processes", on_trial + afterwards));
    const std::string what =
        fmt::format("rollout {} of {} harmed {} processes on trial and {} afterwards", rollout.id,
                    value, on_trial, afterwards);
    const bool is_hurried = HasCommand(rollout, {Command::Kind::kHurry});
    const bool is_held = FollowsHarm(rollout, value) ||
                         world_.overrides.Overlap(rollout.proposed_at, rollout.ended_at) ||
                         world_.guarded.Overlap(rollout.proposed_at, rollout.ended_at);
    IfComplete(Judge<"G9/trial-harms-too-many">(), rollout)
        .When(MeetsFault(rollout), "during-fault")
        .Unless(is_hurried, kOperatorDecides)
        .Expect(on_trial <= kHarmedOnTrialMax, "{}", what);
    const bool could_be_tried = on_trial > 0 || CouldBeTried(rollout);
    IfComplete(Judge<"G9/harmful-change-is-committed">(), rollout)
        .Unless(is_hurried, kOperatorDecides)
        .Unless(rollout.committed_revision != 0 && !could_be_tried,
                "no application ran, so a revert is enough")
        .When(is_held || IsTakenForFix(rollout), "mirror-holds-updates")
        .When(MeetsFault(rollout), "during-fault")
        .Expect(rollout.committed_revision == 0, "{}", what);
    const bool is_pushed = is_hurried && rollout.committed_revision == rollout.ended_revision;
    const bool stays = rollout.end == End::kCommitted &&
                       std::ranges::any_of(rollout.changes, [&](const auto& change) {
                         return timeline_.ValueAt(change.first, rollout.ended_revision) == value;
                       });

    CountRollout(IfComplete(Judge<"G9/harmful-change-stays">(), rollout)
                     .Unless(is_pushed || (stays && IsEndedByCommand(rollout)), kOperatorDecides)
                     .Unless(!HasService(rollout, Service::Kind::kApplication),
                             "the run has no service that it harms"))
        .When(is_held, "mirror-holds-updates")
        .When(afterwards == 0 || (FailsSilently() && (is_hurried || IsTakenForFix(rollout))),
              "few-failures")
        .When(MeetsFault(rollout), "during-fault")
        .Expect(!stays, "{}", what);
  }

  // The applications' growth guard rejects this change, so it would leave them all behind.
  void CheckGuarded(const RolloutRecord& rollout) const {
    CountRollout(IfComplete(Judge<"G9/harmful-change-stays">(), rollout)
                     .Unless(HasCommand(rollout, {Command::Kind::kHurry}), kOperatorDecides)
                     .Unless(rollout.committed_revision != 0 && !CouldBeTried(rollout),
                             "no application ran"))
        .When(FollowsHarm(rollout, "") ||
                  world_.overrides.Overlap(rollout.proposed_at, rollout.ended_at),
              "mirror-holds-updates")
        .Expect(rollout.end != End::kCommitted, "rollout {}", rollout.id);
  }

  // Returns whether the rollout ended while a command ran that can end it. `rollout next` can
  // end a watch, but never stops a change.
  bool IsEndedByCommand(RolloutRecord rollout) const {
    using enum Command::Kind;
    // In a fault, a command can take effect or be seen long after it has returned.
    const bool meets_fault = MeetsFault(rollout);
    if (!meets_fault) rollout.proposed_at = rollout.ended_at - kDeliveryTime;
    return std::ranges::any_of(world_.seen.commands, [&](const Command& command) {
      const bool names_its_key = std::ranges::any_of(command.desired, [&](const auto& entry) {
        return rollout.changes.contains(entry.first);
      });
      const bool can_end_it =
          command.kind == kHalt || command.kind == kRollback ||
          (command.kind == kWrite && names_its_key) ||
          (command.kind == kHurry && (command.IsPush() || !rollout.WasStopped()));
      return can_end_it && (command.exit_code == 0 || meets_fault) &&
             command.began <= rollout.ended_at && command.ended >= rollout.proposed_at;
    });
  }

  // Checks that a failed change does not keep harming processes when it is proposed again. A
  // rollout that the operator has halted does not count as failed. A part of a failed change counts
  // as a different change, because it is unknown which key did the harm.
  void CheckRepeatedHarm() const {
    std::map<decltype(RolloutRecord::changes), std::set<int>> harmed_by_change;
    for (const auto& [id, rollout] : rollouts_) {
      const std::string value = HarmfulValueOf(rollout);
      // A validator keeps an invalid value from being served, so it may be tried again.
      if (value.empty() || value.starts_with("invalid")) continue;
      std::set<int> harmed = HarmedOnTrial(rollout, value);
      std::set<int>& so_far = harmed_by_change[rollout.changes];
      const size_t before = so_far.size();
      if (!HasCommand(rollout, {Command::Kind::kHalt})) so_far.merge(harmed);
      if (before == 0) continue;
      Judge<"G9/failed-content-is-tried-again">()
          .When(!world_.IsHealthy(-kNever, rollout.ended_at), "after-fault")
          .Expect(so_far.size() <= std::max(before, kHarmedOnTrialMax),
                  "{} harmed {} processes until rollout {}", value, so_far.size(), id);
    }
  }

  // Returns whether a later proposal cancels this one, by asking that one of its keys keep its
  // current value.
  bool IsCancelledByLaterProposal(const RolloutRecord& rollout) const {
    for (const auto& [id, later] : rollouts_) {
      if (id <= rollout.id || later.proposed_at > rollout.ended_at) continue;
      for (const auto& [key, value] : later.changes) {
        if (rollout.changes.contains(key) && value != rollout.changes.at(key) &&
            value == timeline_.ValueAt(key, id))
          return true;
      }
    }
    return false;
  }

  // Returns whether it has all changes of an earlier rollout that was stopped.
  bool RepeatsStoppedChange(const RolloutRecord& rollout) const {
    return std::ranges::any_of(rollouts_, [&](const auto& entry) {
      const RolloutRecord& earlier = entry.second;
      return earlier.id < rollout.id && earlier.WasStopped() && !earlier.changes.empty() &&
             std::ranges::includes(rollout.changes, earlier.changes);
    });
  }

  // Counts the harmful changes of its keys that were stopped since those keys were last committed.
  int HarmfulInARow(const RolloutRecord& rollout) const {
    const auto keys_of = [this](const RolloutRecord& one) {
      std::set<std::string> keys;
      for (const auto& [key, value] : one.changes) {
        if (value != timeline_.ValueAt(key, one.committed_revision != 0 ? one.committed_revision - 1
                                                                        : one.ended_revision))
          keys.insert(key);
      }
      return keys;
    };
    int harmful = 0;
    for (const auto& [id, earlier] : rollouts_) {
      if (id >= rollout.id || keys_of(earlier) != keys_of(rollout)) continue;
      if (earlier.end == End::kCommitted) harmful = 0;
      if (earlier.WasStopped() && !HarmfulValueOf(earlier).empty()) ++harmful;
    }
    return harmful;
  }

  bool RepeatsHaltedValue(const RolloutRecord& rollout) const {
    return std::ranges::any_of(rollouts_, [&](const auto& entry) {
      const RolloutRecord& earlier = entry.second;
      return earlier.id < rollout.id && earlier.end != End::kCommitted &&
             HasCommand(earlier, {Command::Kind::kHalt}) &&
             std::ranges::find_first_of(rollout.changes, earlier.changes) != rollout.changes.end();
    });
  }

  bool IsHeldFailClosed(const RolloutRecord& rollout) const {
    const std::set<int64_t>& served = world_.seen.served_fail_closed;
    return !served.empty() && *served.begin() <= timeline_.RevisionAt(rollout.ended_at + kWatchLag);
  }

  void CheckHarmless(const RolloutRecord& rollout) const {
    if (rollout.end == End::kCommitted) kHarmlessCommitted.Reach();
    if (MeetsIncident(rollout)) kHarmlessMeetsIncident.Reach();
    const Moment earlier = rollout.proposed_at - kEarlierEventWindow;
    const bool repeats_harm = std::ranges::any_of(
        rollout.changes, [](const auto& change) { return IsHarmful(change.second.value_or("")); });
    const bool is_stopped = rollout.WasStopped();
    using enum Incident::Kind;
    const Moment began =
        (rollout.started_at != kNever ? rollout.started_at : rollout.proposed_at) - kHealingTime;
    CountRollout(
        IfComplete(Judge<"G10/harmless-change-fails">(), rollout)
            .Unless(
                is_stopped && (IsEndedByCommand(rollout) || IsCancelledByLaterProposal(rollout)),
                kOperatorDecides)
            .Unless(is_stopped && rollout.started_at == kNever && RepeatsHaltedValue(rollout),
                    kOperatorDecides)
            .Unless(repeats_harm, "it repeats a harmful value that was stored")
            .Unless(rollout.end == End::kHalted && IsHeldFailClosed(rollout),
                    "a fail-closed mirror holds its keys (G6)")
            .Unless(rollout.end == End::kHalted &&
                        world_.MayLackSpace(rollout.proposed_at, rollout.ended_at),
                    kOutOfSpace)
            .Unless(CountIncidents({kAccident}, began, rollout.ended_at) > 1,
                    "there was more than one accident"))
        .When(!HasService(rollout, Service::Kind::kApplication), "no-reader")
        .When(IsHarmStored(rollout.ended_revision), "stored-data-harms")
        .When(CountIncidents({kFailedJob, kAccident}, began, rollout.ended_at) > 1, "failing-job")
        .When(CountIncidents({kRestart, kExitWithoutClose}, began, rollout.ended_at) > 2,
              "repeated-restarts")
        .When(RepeatsStoppedChange(rollout), "repeats-stopped-change")
        .When(rollout.started_at == kNever && HarmfulInARow(rollout) >= 3,
              "after-three-harmful-changes")
        .When(world_.guarded.Overlap(rollout.proposed_at, rollout.ended_at), "behind-guard")
        .When(world_.settings.harm_kind == HarmKind::kHang && FollowsHarm(rollout, ""),
              "after-hang")
        .When(CountIncidents({kAccident}, -kNever, rollout.ended_at) > 1, "after-two-kills")
        .When(world_.overrides.Overlap(earlier, rollout.ended_at), "beside-override")
        .When(MeetsFault(rollout), "during-fault")
        .When(FollowsHarm(rollout, ""), "after-harm")
        .When(MeetsIncident(rollout), "after-incident")
        .Expect(!is_stopped, "rollout {} was stopped: {}", rollout.id, rollout.outcome);
  }

  const World& world_;
  const Store& store_;
  const Timeline& timeline_ = store_.timeline;
  std::map<int64_t, RolloutRecord> rollouts_ = RolloutsIn(timeline_);
};

}  // namespace

void CheckRollouts(const World& world) {
  for (const Store& store : world.cluster.stores()) RolloutChecker(world, store).Check();
}

}  // namespace holdfast::simulation
