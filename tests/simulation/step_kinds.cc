#include "tests/simulation/step_kinds.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "base/check.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

// A run has room for about twice as many machines.
constexpr int kOptionNumberMax = 30;

std::map<std::string, std::vector<std::string>> ChoicesOf(const StepKind& kind) {
  std::map<std::string, std::vector<std::string>> choices;
  for (const auto option : absl::StrSplit(std::string(kind.options), ' ', absl::SkipEmpty())) {
    const size_t equals = option.find('=');
    choices.emplace(option.substr(0, equals), absl::StrSplit(option.substr(equals + 1), '|'));
  }
  return choices;
}

bool IsOptionNumber(const std::string& text) {
  int number = 0;
  return absl::SimpleAtoi(text, &number) && number >= 0 && number <= kOptionNumberMax;
}

bool IsOptionTime(const std::string& text) {
  absl::Duration time;
  return absl::ParseDuration(text, &time) && time >= absl::ZeroDuration() &&
         time <= absl::Hours(24 * 365);
}

const std::map<std::string_view, StepKind> kStepKinds = {
    {"AddAndRemoveMember", {.plain = AddAndRemoveMember, .needs = "has_spare_host"}},
    {"CauseOutage",
     {.with_options = CauseOutage,
      .options = "of=quorum|members|network length=1m readers=stay|restart|reboot"}},
    {"ChangeAccessBehindMember", {.plain = ChangeAccessBehindMember, .needs = "auth"}},
    {"ChangeAfterAccident", {.plain = ChangeAfterAccident}},
    {"ChangeBadly", {.plain = ChangeBadly}},
    {"ChangeBeforeOutage", {.plain = ChangeBeforeOutage}},
    {"ChangeCredential", {.plain = ChangeCredential}},
    {"ChangeFleet",
     {.with_options = ChangeFleet,
      .options =
          "change=good|bad|delete|large|forgotten-file|halted|slow-check|broken-check key=a|b",
      .needs = "fleet"}},
    {"ChangeFollowedKeys", {.plain = ChangeFollowedKeys}},
    {"ChangeMind", {.plain = ChangeMind}},
    {"ChangeUnstagedKey", {.plain = ChangeUnstagedKey}},
    {"ChangeWell", {.plain = ChangeWell}},
    {"CompactHistory", {.plain = CompactHistory}},
    {"CutAllPower", {.plain = CutAllPower, .needs = "cuts_power"}},
    {"CutMemberPower", {.plain = CutMemberPower, .needs = "cuts_power"}},
    {"CutOffClients", {.plain = CutOffClients}},
    {"CutOneLink", {.plain = CutOneLink}},
    {"DamageDisk", {.plain = DamageDisk}},
    {"DeleteByMistake", {.plain = DeleteByMistake, .needs = "small_quota"}},
    {"DeleteEverything", {.plain = DeleteEverything}},
    {"DeliverChanges", {.plain = DeliverChanges}},
    {"DeployService",
     {.with_options = DeployService,
      .options = "service=web machines=1 workers=1 key=a|b reads=always|live|at-start|never "
                 "harm=crash|exit|report|reject lifetime=inf pause=1s idle_parent=false|true "
                 "names_by_site=false|true policy=latest|fail-static tier=production|test",
      .needs = "fleet"}},
    {"DisableAccount", {.plain = DisableAccount, .needs = "accounts"}},
    {"DisturbMachine",
     {.with_options = DisturbMachine,
      .options = "service=web how=kill|suspend|stop length=1s",
      .needs = "fleet"}},
    {"DisturbSiteAgents",
     {.with_options = DisturbSiteAgents,
      .options = "how=kill|reboot|wipe|pause|cut-off which=one|both length=1s",
      .needs = "site_agents"}},
    {"DropConnections", {.plain = DropConnections}},
    {"EditTable", {.plain = EditTable}},
    {"EndTokens", {.plain = EndTokens, .needs = "auth"}},
    {"ExitWithoutClose", {.plain = ExitWithoutClose}},
    {"FailDisk", {.plain = FailDisk}},
    {"FillDisk", {.plain = FillDisk}},
    {"FloodLimitedPrefix", {.plain = FloodLimitedPrefix, .needs = "small_quota"}},
    {"FloodStore", {.plain = FloodStore, .needs = "small_quota"}},
    {"ForceAnotherSurvivor", {.plain = ForceAnotherSurvivor}},
    {"ForceLaggard", {.plain = ForceLaggard, .needs = "has_spare_host"}},
    {"ForceNewCluster", {.plain = ForceNewCluster}},
    {"ForceStandby", {.plain = ForceStandby, .needs = "has_spare_host"}},
    {"GrowAndApprove", {.plain = GrowAndApprove}},
    {"HaltRollout", {.plain = HaltRollout}},
    {"HurryBadChange", {.plain = HurryBadChange}},
    {"HurryRollout", {.plain = HurryRollout}},
    {"ImportOverSlowLinks", {.plain = ImportOverSlowLinks}},
    {"InspectCaches", {.plain = InspectCaches}},
    {"IsolateMember", {.plain = IsolateMember}},
    {"KeepDiskShort", {.plain = KeepDiskShort}},
    {"KillMember", {.plain = KillMember}},
    {"KillService", {.plain = KillService}},
    {"LoseDisk", {.plain = LoseDisk}},
    {"LoseMostDisks", {.plain = LoseMostDisks}},
    {"LoseQuorumForLong", {.plain = LoseQuorumForLong}},
    {"MakeLoginCacheReadOnly", {.plain = MakeLoginCacheReadOnly, .needs = "accounts"}},
    {"MoveLeader", {.plain = MoveLeader}},
    {"MoveWrongClock", {.plain = MoveWrongClock}},
    {"OutliveEndpoint", {.plain = OutliveEndpoint, .needs = "has_spare_host"}},
    {"OverrideAtAgent", {.plain = OverrideAtAgent}},
    {"OverrideValue", {.plain = OverrideValue}},
    {"OverwhelmReaders", {.plain = OverwhelmReaders}},
    {"OverwriteLimitedPrefix", {.plain = OverwriteLimitedPrefix}},
    {"PauseMember", {.plain = PauseMember}},
    {"ProposeGrowth", {.plain = ProposeGrowth}},
    {"RebootService", {.plain = RebootService}},
    {"RecoverRootPassword", {.plain = RecoverRootPassword, .needs = "auth"}},
    {"ReplaceDataSet", {.plain = ReplaceDataSet, .needs = "small_quota"}},
    {"ReplaceMachine", {.plain = ReplaceMachine, .needs = "has_spare_host"}},
    {"ResetServiceConnections", {.plain = ResetServiceConnections}},
    {"RestartAgent", {.plain = RestartAgent}},
    {"RestartMember", {.plain = RestartMember}},
    {"RestartService", {.plain = RestartService}},
    {"RestoreAfterForce", {.plain = RestoreAfterForce}},
    {"RestoreBackup", {.plain = RestoreBackup}},
    {"RestoreElsewhere", {.plain = RestoreElsewhere, .needs = "has_spare_host"}},
    {"RestoreOnOneMachine",
     {.with_options = RestoreOnOneMachine, .options = "intent=recovery|copy|drill"}},
    {"RestoreOneMemberFirst", {.plain = RestoreOneMemberFirst}},
    {"RestoreTwice", {.plain = RestoreTwice}},
    {"ReturnAfterGrowth",
     {.with_options = ReturnAfterGrowth, .options = "service=web length=0s", .needs = "fleet"}},
    {"ReuseAddress", {.plain = ReuseAddress}},
    {"RevertDisks", {.plain = RevertDisks}},
    {"RevertDisksAfterForce", {.plain = RevertDisksAfterForce}},
    {"RevertOneDisk", {.plain = RevertOneDisk}},
    {"RevokeGuest", {.plain = RevokeGuest, .needs = "auth"}},
    {"RevokeGuestInOutage", {.plain = RevokeGuestInOutage, .needs = "auth"}},
    {"RewriteLargeValue", {.plain = RewriteLargeValue}},
    {"RewriteOnSmallDisk", {.plain = RewriteOnSmallDisk}},
    {"RestAfterBurst", {.plain = RestAfterBurst}},
    {"RunBackupJob",
     {.with_options = RunBackupJob,
      .options = "keep=7 mishap=none|rebuilt-machine|lost-increment|empty-store|large-delete"}},
    {"RunCommand", {.with_options = RunCommand, .options = "command=status exits=0 prints="}},
    {"RunDrill",
     {.with_options = RunDrill, .options = "place=elsewhere|same flag=copy|replace-source"}},
    {"SaveSnapshotDuringRebuild", {.plain = SaveSnapshotDuringRebuild}},
    {"SetClockWrong", {.plain = SetClockWrong}},
    {"ShareCacheAmongWorkers",
     {.with_options = ShareCacheAmongWorkers,
      .options = "events=random|missed-token size=small|large"}},
    {"ShareCacheWithStaging", {.plain = ShareCacheWithStaging}},
    {"SqueezeOneDisk", {.plain = SqueezeOneDisk, .needs = "small_quota"}},
    {"StageFleet",
     {.with_options = StageFleet,
      .options = "steps=1,1%,10% step_time=5s watch_time=25s",
      .needs = "fleet"}},
    {"StallDisk", {.plain = StallDisk}},
    {"StartAgent", {.plain = StartAgent}},
    {"StartApplication", {.plain = StartApplication}},
    {"StartBusyMirror", {.plain = StartBusyMirror}},
    {"StartEtcdClient", {.plain = StartEtcdClient}},
    {"StartExpiringWriter", {.plain = StartExpiringWriter}},
    {"StartFailingJob", {.plain = StartFailingJob}},
    {"StartFollower",
     {.with_options = StartFollower,
      .options = "range=/followed/|/followed/k0|/config/|/data/|/sessions/"}},
    {"StartGateway", {.plain = StartGateway}},
    {"StartGuest", {.plain = StartGuest, .needs = "auth"}},
    {"StartGuestMirror", {.plain = StartGuestMirror, .needs = "auth"}},
    {"StartHealthProbe", {.plain = StartHealthProbe}},
    {"StartIdleService", {.plain = StartIdleService}},
    {"StartLeaseHolder", {.plain = StartLeaseHolder}},
    {"StartLibraryClient", {.plain = StartLibraryClient}},
    {"StartLifetimeMirror", {.plain = StartLifetimeMirror}},
    {"StartLoginService", {.plain = StartLoginService, .needs = "accounts"}},
    {"StartNewMachine", {.plain = StartNewMachine, .needs = "site_agents"}},
    {"StartReadProbe", {.plain = StartReadProbe}},
    {"StartSessionClient", {.plain = StartSessionClient}},
    {"StartSmokeCheck",
     {.with_options = StartSmokeCheck,
      .options = "service=test restarts=true|false",
      .needs = "fleet"}},
    {"StartTenant", {.plain = StartTenant}},
    {"StartTypedWriters", {.plain = StartTypedWriters}},
    {"StartWatcher", {.plain = StartWatcher}},
    {"StartWorker", {.plain = StartWorker}},
    {"StrainMemory", {.plain = StrainMemory}},
    {"WriteBurst", {.plain = WriteBurst}},
};

}  // namespace

absl::Duration StepOptions::Time(const std::string& name) const {
  absl::Duration time;
  CHECK(absl::ParseDuration(Text(name), &time));
  return time;
}

absl::Status StepKind::CheckOption(const std::string& name, const std::string& text) const {
  const std::vector<std::string> choices = ChoicesOf(*this)[name];
  if (choices.empty())
    return absl::InvalidArgumentError(fmt::format("there is no option '{}'; see --list", name));
  const auto require = [&](bool holds, const std::string& what) {
    return holds ? absl::OkStatus()
                 : absl::InvalidArgumentError(fmt::format("'{}' must be {}", name, what));
  };
  if (std::ranges::count(choices, text) > 0) return absl::OkStatus();
  if (IsOptionNumber(choices.front()))
    return require(IsOptionNumber(text), fmt::format("a number from 0 to {}", kOptionNumberMax));
  if (IsOptionTime(choices.front()) || choices.front() == "inf")
    return require(IsOptionTime(text), R"(a time of at most a year, such as "90s" or "3h")");
  return require(choices.size() == 1, fmt::format("one of {}", fmt::join(choices, ", ")));
}

StepOptions StepKind::WithDefaults(const OptionTexts& given) const {
  StepOptions all = {given};
  for (const auto& [name, choices] : ChoicesOf(*this)) all.texts.try_emplace(name, choices.front());
  return all;
}

void StepKind::Run(World& world, Dice dice, const OptionTexts& given) const {
  plain != nullptr ? plain(world, dice) : with_options(world, dice, WithDefaults(given));
}

const std::map<std::string_view, StepKind>& StepKinds() { return kStepKinds; }

}  // namespace holdfast::simulation
