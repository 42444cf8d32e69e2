// Steps in which the operator changes the configuration, makes mistakes, and tries to undo them.
#include <fmt/ranges.h>

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "absl/strings/ascii.h"
#include "tests/simulation/rollout_records.h"
#include "tests/simulation/steps.h"
#include "tests/simulation/values.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

constexpr uint64_t kAppKeys = 3;
// How long an approval may take to reach a mirror. The manual says about two seconds, but a service
// may be restarting.
constexpr absl::Duration kApprovalTime = absl::Seconds(8);

const State kDeletionRolledBack("the deletion of all configuration is rolled back");
const State kGrowthApproved("an approval lifts the growth guard");
const State kRolledBack("a rollback succeeds");

std::string AppKey(uint64_t number) { return fmt::format("{}k{}", kAppConfig, number); }

// A disk cache of this size appends a few changes, and then writes a new file.
constexpr size_t kPaddingBytes = size_t{17} << 10;

std::string LargeValue(World& world) {
  const size_t bytes =
      world.settings.large_prefixes ? 8 * kPaddingBytes : 2 * Policy::kGrowthGuardFloor;
  return world.NewValue("large") + std::string(bytes, '.');
}

int64_t RolloutIdInOutput(const CommandResult& result) {
  const std::string text = absl::AsciiStrToLower(result.output + result.errors);
  for (size_t at = 0; (at = text.find("rollout ", at)) != std::string::npos;) {
    at += std::string_view("rollout ").size();
    if (absl::ascii_isdigit(text[at])) return std::stoll(text.substr(at));
  }
  return 0;
}

Command& RunAndRecord(World& world, Command::Kind kind, const std::vector<std::string>& arguments,
                      DesiredValues desired = {}) {
  Command& command = world.seen.commands.emplace_back(
      Command{.kind = kind,
              .text = fmt::format("{}", fmt::join(arguments, " ")),
              .desired = std::move(desired),
              .waits = std::ranges::count(arguments, "--no-wait") == 0,
              .began = Now()});
  const CommandResult result = world.Run(arguments);
  command.ended = Now();
  command.exit_code = result.exit_code;
  command.rollout = RolloutIdInOutput(result);
  // A rollback may leave the keys that it lists alone only if a gateway mirrors them as
  // credentials.
  if (!std::ranges::contains(world.services, Service::Kind::kGateway, &Service::kind))
    return command;
  std::erase_if(command.desired, [&result](const auto& one) {
    return (result.output + result.errors).contains("    " + one.first + ": otherwise ");
  });
  return command;
}

DesiredValues DesiredValuesFor(const Values& values) {
  DesiredValues desired(values.begin(), values.end());
  for (uint64_t number = 0; number < kAppKeys; ++number) desired.try_emplace(AppKey(number));
  return desired;
}

enum class ChangeMode { kWait, kNoWait, kPush };

const Command& Write(World& world, std::vector<std::string> arguments, ChangeMode mode,
                     DesiredValues desired) {
  const bool proposes = world.is_staged && mode != ChangeMode::kPush;
  if (world.is_staged && !proposes) arguments.insert(arguments.end(), {"--push", "incident"});
  if (proposes && arguments.front() != "apply") arguments.emplace_back("--staged");
  if (proposes && mode == ChangeMode::kNoWait) arguments.emplace_back("--no-wait");
  return RunAndRecord(world, proposes ? Command::Kind::kProposal : Command::Kind::kWrite, arguments,
                      std::move(desired));
}

// Runs `holdfastctl apply` with the newest commit of the operator's repository.
const Command& Apply(World& world, ChangeMode mode) {
  const Values& values = world.repository.back();
  const std::string directory = "operator/" + world.NewValue("checkout");
  std::filesystem::create_directory(directory);
  for (const auto& [key, value] : values)
    std::ofstream(directory + key.substr(key.rfind('/'))) << value;
  LogStory("has {} in {}", Summary(values), directory);
  return Write(world, {"apply", kAppConfig, directory, "--prune", "--yes"}, mode,
               DesiredValuesFor(values));
}

// Changes or deletes one key, with `apply`, `put` or `del`. Callers never delete the first key, so
// the deletion guard has no reason to reject the change.
[[gnu::no_dangling]] const Command& ChangeKey(World& world, const std::string& key,
                                              const std::optional<std::string>& value,
                                              ChangeMode mode, Dice& dice) {
  Values values = world.repository.back();
  values.erase(key);
  if (value.has_value()) values[key] = *value;
  world.repository.push_back(values);
  if (dice.OneIn(2)) return Apply(world, mode);
  return Write(world,
               value.has_value() ? std::vector<std::string>{"put", key, *value}
                                 : std::vector<std::string>{"del", key},
               mode, {{key, value}});
}

void RollBack(World& world, int64_t revision) {
  const Values values = world.cluster.store().timeline.ValuesAt(kAppConfig, revision);
  const std::vector<std::string> arguments = {"rollback", kAppConfig, "--to",
                                              std::to_string(revision), "--yes"};
  if (RunAndRecord(world, Command::Kind::kRollback, arguments, DesiredValuesFor(values))
          .exit_code == 0)
    kRolledBack.Reach();
}

// Reverts the change that the command `mistake` has made, in one of the ways that an operator
// might.
void RevertChange(World& world, const Command& mistake, int64_t revision_before, Dice& dice) {
  world.repository.push_back(world.repository[world.repository.size() - 2]);
  switch (dice.Below(world.is_staged ? 6 : 3)) {
    case 0:
      Apply(world, ChangeMode::kWait);
      break;
    case 1:
      RollBack(world, revision_before);
      break;
    case 2:
      for (const auto& [key, desired_value] : mistake.desired) {
        if (!desired_value.has_value() || !IsHarmful(*desired_value)) continue;
        const std::string value = world.repository.back()[key] = world.NewValue("good");
        Write(world, {"put", key, value}, ChangeMode::kPush, {{key, value}});
      }
      break;
    case 3:
      Apply(world, ChangeMode::kPush);
      break;
    default: {
      if (mistake.rollout == 0) return;
      std::vector<std::string> arguments = {"rollout", "halt", kAppConfig};
      if (dice.OneIn(2)) arguments.push_back(fmt::format("--id={}", mistake.rollout));
      RunAndRecord(world, Command::Kind::kHalt, arguments).intended_rollout = mistake.rollout;
    }
  }
}

bool IsRolloutInProgress(World& world) {
  return std::ranges::any_of(RolloutsIn(world.cluster.store().timeline),
                             [](const auto& entry) { return entry.second.ended_at == kNever; });
}

void AwaitEndOfRollouts(World& world) {
  // One rollout may be in progress while another waits, and after an accident each may take longer
  // than Await allows.
  for (const Moment until = Now() + 2 * kRecoveryTime; Now() < until && IsRolloutInProgress(world);)
    Sleep(absl::Seconds(1));
  world.Await(Judge<"G13/rollout-never-ends">(), "the end of all rollouts",
              [&] { return !IsRolloutInProgress(world); });
}

}  // namespace

void SetUpConfiguration(World& world) {
  for (const char* const prefix : {kConfig, kCredentials}) {
    if (!world.settings.large_prefixes) break;
    const std::string value = "padding" + std::string(kPaddingBytes, '.');
    world.Require("the padding", [&] {
      return world.RunQuietly({"put", fmt::format("{}padding", prefix), value}).ok();
    });
  }
  world.repository.push_back(
      {{AppKey(0), world.NewValue("good")}, {AppKey(1), world.NewValue("good")}});
  world.Require("the first configuration", [&] {
    return world.RunQuietly({"put", fmt::format("{}k0", kFreeConfig), "first"}).ok() &&
           Apply(world, ChangeMode::kWait).exit_code == 0;
  });
  if (!world.settings.staged) return;
  const std::vector<std::string> rule = {"rule",
                                         "set",
                                         kAppConfig,
                                         "--staged",
                                         "--step-time=" + absl::FormatDuration(kStepTime),
                                         "--watch-time=25s",
                                         "--give-up-after=30s"};
  world.Require("the rule", [&] { return world.Run(rule).ok(); });
  world.is_staged = true;
}

void ChangeWell(World& world, Dice dice) {
  const OperatorLock lock(world.configuring);
  const uint64_t number = dice.Below(kAppKeys);
  const bool deletes = number != 0 && dice.OneIn(5);
  ChangeKey(world, AppKey(number), deletes ? std::nullopt : std::optional(world.NewValue("good")),
            dice.Pick({ChangeMode::kWait, ChangeMode::kNoWait}), dice);
}

void DeliverChanges(World& world, Dice dice) {
  for (uint64_t count = 3 + dice.Below(4); count > 0; --count) {
    Sleep(dice.Seconds(1, 3));
    const OperatorLock lock(world.configuring);
    const bool is_bad = world.is_staged && dice.OneIn(3);
    const std::string value =
        world.NewValue(is_bad ? HarmfulLabel(world.settings.harm_kind) : "good");
    ChangeKey(world, AppKey(dice.Below(kAppKeys)), value, ChangeMode::kWait, dice);
    if (is_bad) world.repository.push_back(world.repository[world.repository.size() - 2]);
  }
}

void ChangeBadly(World& world, Dice dice) {
  const OperatorLock lock(world.configuring);
  const int64_t revision_before = world.cluster.store().timeline.last();
  const std::string key = AppKey(dice.Below(kAppKeys));
  const std::string value = world.NewValue(HarmfulLabel(world.settings.harm_kind));
  const Command& command =
      ChangeKey(world, key, value,
                dice.Pick({ChangeMode::kWait, ChangeMode::kNoWait, ChangeMode::kNoWait}), dice);
  if (dice.OneIn(2)) {
    Sleep(dice.OneIn(2) ? dice.Seconds(0, 3) : dice.Seconds(3, 20));
    return RevertChange(world, command, revision_before, dice);
  }
  if (dice.OneIn(2)) {
    Sleep(dice.Seconds(3, 10));
    world.has_approved = true;
    world.Run({"accept", kAppConfig});
  }
  // This imitates a configuration generator that keeps writing the same value.
  for (int repeats = dice.OneIn(3) ? 3 : 0; repeats > 0; --repeats) {
    Sleep(dice.Seconds(5, 20));
    Write(world, {"put", key, value}, ChangeMode::kWait, {{key, value}});
  }
  world.repository.push_back(world.repository[world.repository.size() - 2]);
}

void ChangeAfterAccident(World& world, Dice dice) {
  ChangeUnstagedKey(world, dice.Fork());
  Sleep(dice.Seconds(1, 4));
  KillService(world, dice.Fork());
  Sleep(dice.Seconds(0, 10));
  dice.OneIn(3) ? ChangeWell(world, dice.Fork()) : ChangeBadly(world, dice.Fork());
}

void HurryBadChange(World& world, Dice dice) {
  const OperatorLock lock(world.configuring);
  if (!world.is_staged) return;
  const std::string value = world.NewValue(HarmfulLabel(world.settings.harm_kind));
  const int64_t id =
      ChangeKey(world, AppKey(dice.Below(kAppKeys)), value, ChangeMode::kNoWait, dice).rollout;
  const std::vector<std::string> next = {"rollout", "next", kAppConfig, "--yes",
                                         fmt::format("--id={}", id)};
  // The command fails once the rollout has been committed or halted.
  while (id != 0 && RunAndRecord(world, Command::Kind::kHurry, next).exit_code == 0)
    Sleep(dice.Seconds(0, 0.5));
  world.repository.push_back(world.repository[world.repository.size() - 2]);
}

void ChangeMind(World& world, Dice dice) {
  const OperatorLock lock(world.configuring);
  const int64_t revision_before = world.cluster.store().timeline.last();
  const Command& command = ChangeKey(world, AppKey(dice.Below(kAppKeys)), world.NewValue("good"),
                                     ChangeMode::kNoWait, dice);
  Sleep(dice.Seconds(0, 16));
  if (dice.OneIn(3)) CompactHistory(world, dice.Fork());
  RevertChange(world, command, revision_before, dice);
}

// The deletion guard must keep this change from the mirrors until the operator has rolled it back.
void DeleteEverything(World& world, Dice dice) {
  const OperatorLock lock(world.configuring);
  if (world.is_staged) {
    const std::string value = world.NewValue("unstaged");
    Judge<"G9/plain-write-passes">().Expect(
        !world.Run({"put", AppKey(0), value}).ok() && !world.Run({"del", AppKey(0)}).ok(),
        "{} was changed without a rollout", AppKey(0));
    return;
  }
  const Periods::Scope period(world.guarded);
  const Values before =
      world.cluster.store().timeline.ValuesAt(kConfig, world.cluster.store().timeline.last());
  const std::string revision = std::to_string(world.cluster.store().timeline.last());
  world.Run({"del", "--prefix", kConfig});
  Sleep(dice.Seconds(1, 15));
  if (RunAndRecord(world, Command::Kind::kRollback,
                   {"rollback", kConfig, "--to", revision, "--yes"})
          .exit_code == 0)
    return kDeletionRolledBack.Reach();
  for (const auto& [key, value] : before) {
    world.Require("the repair of " + key, [&, key = key, value = value] {
      return world.Run({"put", key, value}).ok();
    });
  }
}

// The growth guard must reject this change until the operator approves it, and no longer. A plan
// has this step only once, because the guard allows a return to an earlier size.
void GrowAndApprove(World& world, Dice dice) {
  const OperatorLock lock(world.configuring);
  const Periods::Scope period(world.guarded);
  const Moment began = Now();
  const bool is_written = world.Run({"put", kLargeKey, LargeValue(world)}).ok();
  if (dice.OneIn(2)) world.Run({"accept", kFreeConfig});
  // Mirrors that were disconnected during a compaction must load the whole prefix again.
  if (dice.OneIn(4)) {
    RestartService(world, dice.Fork());
    CompactHistory(world, dice.Fork());
  }
  Sleep(dice.Seconds(3, 15));
  world.growth_approved_at = Now();
  world.has_approved = true;
  const bool is_approved =
      world.Run({"accept", dice.Pick({kConfig, "/config/large/", "/con"})}).ok();
  Sleep(kApprovalTime);
  const Case approval = Judge<"G11/approval-is-ignored">()
                            .Unless(!is_written || !is_approved, "a command has failed")
                            .Unless(!world.IsHealthy(began, Now()), kDuringFault)
                            .Unless(world.overrides.Overlap(began, Now()), "an override is active");
  for (const Service& service : world.services) {
    if (service.kind != Service::Kind::kApplication || service.last_read == nullptr) continue;
    const bool has_failed =
        std::ranges::any_of(world.seen.incidents, [&](const Incident& incident) {
          return incident.service == service.host->name &&
                 (incident.kind != Incident::Kind::kRestart ||
                  incident.at > world.growth_approved_at);
        });
    if (approval
            .Unless(has_failed || !world.seen.harms.empty(),
                    "a validator or probation may hold the change")
            .Unless(world.StoreOf(*service.last_read) == nullptr, kBetweenStores)
            .Expect(service.last_read->values.contains(kLargeKey), "{} does not serve {}",
                    service.host->name, kLargeKey))
      kGrowthApproved.Reach();
  }
  world.Require("the removal of the large value", [&] {
    return world.Run({"del", kLargeKey}).ok();
  });
}

// The guards apply to a trial too. A mirror that serves this proposal violates G5, because no
// recorded command has it among its desired values.
void ProposeGrowth(World& world, Dice /*dice*/) {
  const OperatorLock lock(world.configuring);
  if (!world.is_staged || !world.settings.has_guards()) return;
  const Periods::Scope period(world.guarded);
  const std::string key = fmt::format("{}large", kAppConfig);
  world.Run({"put", key, LargeValue(world), "--staged"});
  AwaitEndOfRollouts(world);
  world.Require("the removal of the large value", [&] {
    return Write(world, {"del", key}, ChangeMode::kPush, {{key, std::nullopt}}).exit_code == 0;
  });
}

// A trial must end by itself when its cluster has lost the quorum.
void ChangeBeforeOutage(World& world, Dice dice) {
  {
    const OperatorLock lock(world.configuring);
    ChangeKey(world, AppKey(0), world.NewValue("good"), ChangeMode::kNoWait, dice);
  }
  Sleep(dice.Seconds(1, 6));
  LoseQuorumForLong(world, dice.Fork());
}

void ChangeUnstagedKey(World& world, Dice dice) {
  const std::string key = fmt::format("{}k{}", kFreeConfig, dice.Below(2));
  const std::string value = world.NewValue("free");
  RunAndRecord(world, Command::Kind::kWrite, {"put", key, value}, {{key, value}});
}

// The next two steps are commands of a second operator, so they run concurrently with other
// changes.
void HaltRollout(World& world, Dice /*dice*/) {
  if (world.is_staged) RunAndRecord(world, Command::Kind::kHalt, {"rollout", "halt", kAppConfig});
}

void HurryRollout(World& world, Dice dice) {
  if (!world.is_staged) return;
  std::vector<std::string> arguments = {"rollout", dice.Pick({"next", "push"}), kAppConfig,
                                        "--why=hurry"};
  if (arguments[1] == "next") arguments.emplace_back("--yes");
  RunAndRecord(world, Command::Kind::kHurry, arguments);
}

// The operator removes the harmful values that are left, and approves the result.
void SettleConfiguration(World& world) {
  if (world.is_staged) AwaitEndOfRollouts(world);
  const Timeline& timeline = world.cluster.store().timeline;
  Values repairs = timeline.ValuesAt(kAppConfig, timeline.last());
  for (const auto& [key, value] : timeline.ValuesAt(kCredentials, timeline.last()))
    repairs[key] = value;
  for (const auto& [key, value] : repairs) {
    if (!IsHarmful(value)) continue;
    const std::string good = world.NewValue("good");
    world.Require("a repair", [&, key = key] {
      return Write(world, {"put", key, good}, ChangeMode::kPush, {{key, good}}).exit_code == 0;
    });
  }
  if (world.cluster.stores().size() == 1) return;
  world.growth_approved_at = std::min(world.growth_approved_at, Now());
  world.Require("an approval", [&] { return world.Run({"accept", "/"}).ok(); });
}

}  // namespace holdfast::simulation
