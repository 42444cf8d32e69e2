// Steps that change the fleet's configuration as a CI job does, with `apply`. Each knows whether
// its change is harmful, and counts the outcome by that (figures.h).
#include <fmt/ranges.h>

#include <filesystem>
#include <fstream>

#include "tests/simulation/figures.h"
#include "tests/simulation/rollout_records.h"
#include "tests/simulation/steps.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

constexpr int kFeatureKeys = 10;
// How long the operator leaves a change in place before the next command.
constexpr absl::Duration kObservationTime = absl::Seconds(15);
// One failure may be an accident, so a trial may cost each service a second process.
constexpr size_t kHarmedPerServiceMax = 2;
constexpr absl::Duration kRolloutTimeMax = absl::Minutes(3);

class FleetChange {
 public:
  FleetChange(World& world, const std::string& key) : world_(world), key_(kFleet + key) {}

  void MakeHarmless(const std::string& value = "") {
    values_[key_] = value.empty() ? world_.NewValue("good") : value;
    if (!Apply()) return;
    const RolloutRecord rollout = AwaitOutcome();
    (fleet_.has_required_check ? kHarmlessChangeFailsCheck : kHarmlessChangeIsStopped)
        .Add(rollout.end != RolloutRecord::End::kCommitted);
  }

  void MakeHarmful(bool deletes) {
    const Periods::Scope period(fleet_.bad_data);
    const std::string value = values_[key_] = world_.NewValue("bad");
    if (deletes) values_.erase(key_);
    const bool has_victim = AnyReader([&](const FleetService& service) {
      return !deletes || service.reads == "live" || service.idle_parent;
    });
    if (Apply()) CountHarmful(AwaitOutcome(), value, has_victim);
    if (Stored() == values_) Push(key_, world_.NewValue("good"));
  }

  // Adds a large file or retires many features, and then changes the key.
  void MakeLarge(Dice& dice) {
    const Periods::Scope period(fleet_.large_edits);
    if (dice.OneIn(2)) {
      for (int i = 0; i < 3; ++i)
        values_[kFleet + world_.NewValue("routes")] = std::string(2000, 'r');
    } else {
      std::erase_if(values_,
                    [](const auto& entry) { return entry.first.starts_with("/fleet/feature"); });
    }
    MakeHarmless();
    Approve();
  }

  void ForgetFile() {
    const std::string value = values_[key_] = world_.NewValue("includes");
    values_.erase(kIncludedKey);
    const Periods::Scope period(fleet_.bad_data);
    if (Apply()) AwaitOutcome();
    values_[kIncludedKey] = world_.NewValue("good");
    MakeHarmless(value);
    Push(key_, world_.NewValue("good"));
  }

  void RepeatAfterBrokenCheck() {
    const std::string value = values_[key_] = world_.NewValue("good");
    const Periods::Scope period(fleet_.bad_data);
    fleet_.checks_fail = true;
    if (Apply()) AwaitOutcome();
    fleet_.checks_fail = false;
    Stored() == values_ ? MakeHarmless() : MakeHarmless(value);
  }

  // A person halts a change, and the next run of the CI job still has it in its files.
  void HaltAndApplyAgain() {
    const std::string value = values_[key_] = world_.NewValue("good");
    if (!Apply()) return;
    const bool is_halted = world_.Run({"rollout", "halt", kFleet, "--why=error rate"}).ok();
    AwaitOutcome();
    values_[kIncludedKey] = world_.NewValue("good");
    if (!is_halted || !Apply()) return;
    AwaitOutcome();
    Judge<"G11/halted-change-returns">().Expect(Stored()[key_] != value, "{} is committed", value);
  }

  void Push(const std::string& key, const std::string& value) {
    world_.Require("a change of " + key, [&] {
      return world_.RunQuietly({"put", key, value, "--push=operator"}).ok();
    });
  }

  void Approve() {
    world_.Require("an approval", [&] { return world_.Run({"accept", kFleet}).ok(); });
  }

 private:
  const Timeline& timeline() const { return world_.cluster.store().timeline; }
  Values Stored() const { return timeline().ValuesAt(kFleet, timeline().last()); }

  bool AnyReader(const std::function<bool(const FleetService&)>& matches) const {
    return std::ranges::any_of(fleet_.services, [&](const FleetService& service) {
      return service.key == key_ && service.reads != "never" && matches(service);
    });
  }

  // Returns whether a rollout has begun.
  bool Apply() {
    const std::string directory = "operator/" + world_.NewValue("checkout");
    std::filesystem::create_directory(directory);
    for (const auto& [key, value] : values_)
      std::ofstream(directory + key.substr(key.rfind('/'))) << value;
    LogStory("has {} = {} in {}", key_, values_.contains(key_) ? values_.at(key_) : "nothing",
             directory);
    std::vector<std::string> command = {"apply", kFleet, directory, "--prune", "--yes"};
    if (fleet_.is_staged) command.emplace_back("--no-wait");
    revision_before_ = timeline().last();
    CommandResult result = world_.Run(command);
    if (result.errors.contains("would reverse")) {  // The operator means to delete a pushed key.
      command.emplace_back("--retry");
      result = world_.Run(command);
    }
    const bool is_applied = result.ok();
    Sleep(fleet_.is_staged && is_applied ? kWatchLag : kObservationTime);
    // During a fault, the proposal may still arrive.
    while (OwnRollout().id == 0 && !world_.IsHealthy(Now(), Now())) Sleep(kWatchLag);
    return OwnRollout().id != 0;
  }

  RolloutRecord OwnRollout() const {
    for (const auto& [id, rollout] : RolloutsIn(timeline())) {
      if (id > revision_before_ && rollout.prefix == kFleet) return rollout;
    }
    return {};
  }

  // Halts a rollout that does not end by itself.
  RolloutRecord AwaitOutcome() {
    for (Moment until = Now() + kRolloutTimeMax; Now() < until && OwnRollout().ended_at == kNever;
         Sleep(2 * kWatchLag)) {
      if (!world_.IsHealthy(Now(), Now())) until = Now() + kRolloutTimeMax;
    }
    RolloutRecord rollout = OwnRollout();
    if (rollout.ended_at == kNever) world_.Run({"rollout", "halt", kFleet});
    return rollout;
  }

  void CountHarmful(const RolloutRecord& rollout, const std::string& value, bool has_victim) {
    if (!has_victim) return;
    if (fleet_.has_required_check)
      return kHarmfulChangePassesCheck.Add(rollout.committed_revision != 0);
    kHarmfulChangeStays.Add(rollout.end == RolloutRecord::End::kCommitted);
    kHarmfulChangeIsCommitted.Add(rollout.committed_revision != 0);
    kTrialHarmsMany.Add(std::ranges::any_of(fleet_.services, [&](FleetService& service) {
      return service.harmed_on_trial[value].size() > kHarmedPerServiceMax;
    }));
  }

  World& world_;
  Fleet& fleet_ = world_.fleet;
  const OperatorLock lock_{fleet_.changing};
  const std::string key_;
  Values values_ = Stored();
  int64_t revision_before_ = 0;
};

}  // namespace

void SetUpFleet(World& world) {
  if (!world.settings.fleet) return;
  FleetChange change(world, "a");
  for (const char* key : {"/fleet/a", "/fleet/b"}) change.Push(key, world.NewValue("good"));
  for (int i = 0; i < kFeatureKeys; ++i) change.Push(kFleet + world.NewValue("feature"), "on");
  Sleep(kWatchLag);
}

void StageFleet(World& world, Dice /*dice*/, const StepOptions& options) {
  const OperatorLock lock(world.fleet.changing);
  world.Require(fmt::format("`rule set` to accept {}", options.texts), [&] {
    return world
        .Run({"rule", "set", kFleet, "--staged", "--steps=" + options.Text("steps"),
              "--step-time=" + options.Text("step_time"),
              "--watch-time=" + options.Text("watch_time"), "--give-up-after=100s"})
        .ok();
  });
  world.fleet.is_staged = true;
  world.fleet.has_required_check = options.Text("steps").find("check=") != std::string::npos;
}

void ChangeFleet(World& world, Dice dice, const StepOptions& options) {
  FleetChange change(world, options.Text("key"));
  const std::string& kind = options.Text("change");
  world.fleet.next_check_is_slow = kind == "slow-check";
  if (kind == "good" || kind == "slow-check") change.MakeHarmless();
  if (kind == "bad" || kind == "delete") change.MakeHarmful(/*deletes=*/kind == "delete");
  if (kind == "large") change.MakeLarge(dice);
  if (kind == "forgotten-file") change.ForgetFile();
  if (kind == "broken-check") change.RepeatAfterBrokenCheck();
  if (kind == "halted") change.HaltAndApplyAgain();
  // The readers must recover after a repair.
  Sleep(kind == "bad" || kind == "delete" ? kObservationTime : kWatchLag);
}

void ReturnAfterGrowth(World& world, Dice dice, const StepOptions& options) {
  FleetChange change(world, "a");
  const std::string& service = options.Text("service");
  Spawn([&world, service, dice] {
    DisturbMachine(world, dice, {{{"service", service}, {"how", "stop"}, {"length", "20s"}}});
  });
  LogStory("adds keys, one at a time");
  const Moment returns_at = Now() + absl::Seconds(20);
  for (int i = 0; i < 10; ++i) {
    Sleep(absl::Seconds(1));
    change.Push(kFleet + world.NewValue("routes"), std::string(600, 'r'));
  }
  for (const char* key : {"/fleet/a", "/fleet/b"}) change.Push(key, world.NewValue("good"));
  if (options.Time("length") > absl::ZeroDuration()) {
    world.Skip(options.Time("length"));
    Sleep(kHealingTime);
  }
  Sleep(std::max(returns_at - Now(), absl::ZeroDuration()) + kObservationTime);
}

}  // namespace holdfast::simulation
