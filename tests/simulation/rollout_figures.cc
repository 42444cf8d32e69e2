// Counts how harmful and harmless changes of /config/app/ have fared (figures.h).
#include <algorithm>
#include <set>

#include "tests/simulation/data_clients.h"
#include "tests/simulation/figures.h"
#include "tests/simulation/mirror_reports.h"
#include "tests/simulation/rollout_records.h"
#include "tests/simulation/steps.h"
#include "tests/simulation/values.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

using End = RolloutRecord::End;

// One failure may be an accident, so a trial may cost a second process.
constexpr size_t kHarmedOnTrialMax = 2;

const State kHarmlessCommitted("a harmless rollout is committed");
const State kHarmlessMeetsIncident("a harmless rollout meets a restart or an accident");
const State kHarmfulHalted("a harmful rollout is halted");
const State kHarmfulReverted("a harmful rollout is reverted");

class RolloutCounter {
 public:
  RolloutCounter(const World& world, const Store& store) : world_(world), store_(store) {
    // An inherited rollout is counted in the store in which it was proposed.
    std::erase_if(rollouts_, [&store](const auto& entry) {
      return entry.second.prefix != kAppConfig || entry.second.proposed_at < store.serves_since;
    });
  }

  void Run() const {
    for (const auto& [id, rollout] : rollouts_) {
      if (rollout.end == End::kDropped || rollout.end == End::kNone ||
          !timeline_.HasEvents(rollout.id - 1, rollout.ended_revision))
        continue;
      const std::string harmful = HarmfulValueOf(rollout);
      if (!rollout.changes.contains(fmt::format("{}large", kAppConfig))) {
        harmful.empty() ? CountHarmless(rollout) : CountHarmful(rollout, harmful);
      } else if (!HasCommand(rollout, {Command::Kind::kHurry})) {
        // The applications' growth guard rejects this change, so it would leave them all behind.
        kHarmfulChangeStays.Add(rollout.end == End::kCommitted);
      }
    }
    CountRepeatedHarm();
  }

 private:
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

  void CountHarmful(const RolloutRecord& rollout, const std::string& value) const {
    if (rollout.end == End::kHalted) kHarmfulHalted.Reach();
    if (rollout.end == End::kReverted) kHarmfulReverted.Reach();
    if (!HasService(rollout, Service::Kind::kApplication)) return;
    const bool is_hurried = HasCommand(rollout, {Command::Kind::kHurry});
    if (!is_hurried) {
      kTrialHarmsMany.Add(HarmedOnTrial(rollout, value).size() > kHarmedOnTrialMax);
      kHarmfulChangeIsCommitted.Add(rollout.committed_revision != 0);
    }
    const bool is_pushed = is_hurried && rollout.committed_revision == rollout.ended_revision;
    const bool stays = rollout.end == End::kCommitted &&
                       std::ranges::any_of(rollout.changes, [&](const auto& change) {
                         return timeline_.ValueAt(change.first, rollout.ended_revision) == value;
                       });
    if (!is_pushed && !(stays && IsEndedByCommand(rollout))) kHarmfulChangeStays.Add(stays);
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

  // Counts whether a failed change keeps harming processes when it is proposed again. A
  // rollout that the operator has halted does not count as failed. A part of a failed change counts
  // as a different change, because it is unknown which key did the harm.
  void CountRepeatedHarm() const {
    std::map<decltype(RolloutRecord::changes), std::set<int>> harmed_by_change;
    for (const auto& [id, rollout] : rollouts_) {
      const std::string value = HarmfulValueOf(rollout);
      // A validator keeps an invalid value from being served, so it may be tried again.
      if (value.empty() || value.starts_with("invalid")) continue;
      std::set<int> harmed = HarmedOnTrial(rollout, value);
      std::set<int>& so_far = harmed_by_change[rollout.changes];
      const size_t before = so_far.size();
      if (!HasCommand(rollout, {Command::Kind::kHalt})) so_far.merge(harmed);
      if (before > 0) kTrialHarmsMany.Add(so_far.size() > std::max(before, kHarmedOnTrialMax));
    }
  }

  bool RepeatsHaltedValue(const RolloutRecord& rollout) const {
    return std::ranges::any_of(rollouts_, [&](const auto& entry) {
      const RolloutRecord& earlier = entry.second;
      return earlier.id < rollout.id && earlier.end != End::kCommitted &&
             HasCommand(earlier, {Command::Kind::kHalt}) &&
             std::ranges::find_first_of(rollout.changes, earlier.changes) != rollout.changes.end();
    });
  }

  void CountHarmless(const RolloutRecord& rollout) const {
    if (rollout.end == End::kCommitted) kHarmlessCommitted.Reach();
    if (MeetsIncident(rollout)) kHarmlessMeetsIncident.Reach();
    const bool is_operators_wish = IsEndedByCommand(rollout) ||
                                   IsCancelledByLaterProposal(rollout, rollouts_, timeline_) ||
                                   (rollout.started_at == kNever && RepeatsHaltedValue(rollout));
    if (rollout.WasStopped() && is_operators_wish) return;
    kHarmlessChangeIsStopped.Add(rollout.WasStopped());
    if (!rollout.WasStopped()) return;
    LogStory("rollout {} was harmless: {}", rollout.id, rollout.outcome);
    Count(fmt::format("harmless changes of /config/ that were stopped for {}",
                      KindOfReason(rollout.outcome)));
  }

  const World& world_;
  const Store& store_;
  const Timeline& timeline_ = store_.timeline;
  std::map<int64_t, RolloutRecord> rollouts_ = RolloutsIn(timeline_);
};

}  // namespace

void CountRollouts(const World& world) {
  for (const Store& store : world.cluster.stores()) RolloutCounter(world, store).Run();
}

}  // namespace holdfast::simulation
