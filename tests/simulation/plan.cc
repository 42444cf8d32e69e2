#include "tests/simulation/plan.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <utility>

#include "tests/simulation/fleet_plan.h"

namespace holdfast::simulation {
namespace {

class Planner {
 public:
  explicit Planner(uint64_t seed) : dice_(seed) {}

  Plan Draw() {
    DrawSettings();
    switch (settings_.theme) {
      case Theme::kFleet:
        AddFleet();
        break;
      case Theme::kOutage:
        AddOutage();
        break;
      case Theme::kIdentity:
        AddSecondCluster();
        break;
      case Theme::kLimits:
        AddOverload();
        break;
      case Theme::kSharing:
        AddSharedCache();
        if (dice_.OneIn(2)) AddFaults();
        break;
      default:
        AddMixture();
    }
    if (std::ranges::count(steps_, "StartAgent", &Step::name) > 0 && dice_.OneIn(2)) AddFollowers();
    if (!settings_.auth && settings_.theme != Theme::kIdentity && Wants(Theme::kOutage, 3))
      AddSiteAgents();
    if ((settings_.theme == Theme::kData || settings_.theme == Theme::kRecovery) && dice_.OneIn(4))
      Start("StartTypedWriters");
    return Finish();
  }

  Plan DrawBenchmark() {
    settings_.theme = Theme::kBenchmark;
    settings_.length = absl::Minutes(5);
    Start("StartLibraryClient");
    Start("StartApplication", 5);
    Add("ChangeWell", 10);
    return Finish();
  }

 private:
  int Count(int from, int to) { return from + static_cast<int>(dice_.Below(to - from + 1)); }
  bool Wants(Theme theme, uint64_t else_one_in) {
    return settings_.theme == theme || dice_.OneIn(else_one_in);
  }

  void AddAt(Moment at, const std::string& kind, OptionTexts options = {}) {
    steps_.push_back({at, kind, std::move(options)});
  }

  void Start(const std::string& kind, int count = 1) {
    while (count-- > 0) AddAt(dice_.Seconds(0, 2), kind);
  }

  void Add(const std::string& kind, int count = 1) {
    while (count-- > 0) AddAt(dice_.Seconds(5, absl::ToDoubleSeconds(settings_.length)), kind);
  }

  void DrawSettings() {
    Settings& s = settings_;
    s.theme = dice_.Pick({Theme::kData,     Theme::kData,     Theme::kRecovery,  Theme::kRecovery,
                          Theme::kRecovery, Theme::kMirrors,  Theme::kMirrors,   Theme::kRollouts,
                          Theme::kRollouts, Theme::kRollouts, Theme::kLifetimes, Theme::kLifetimes,
                          Theme::kAccess,   Theme::kAccess,   Theme::kSpace,     Theme::kGuards,
                          Theme::kGuards,   Theme::kFleet,    Theme::kFleet,     Theme::kFleet,
                          Theme::kFleet,    Theme::kOutage,   Theme::kIdentity,  Theme::kBackups,
                          Theme::kLimits,   Theme::kSharing,  Theme::kSharing});
    const bool changes_members = s.theme == Theme::kRecovery || s.theme == Theme::kSpace;
    const bool is_mixture = s.theme < Theme::kFleet;
    const bool has_long_steps = s.theme == Theme::kFleet || s.theme == Theme::kSharing;
    s.length = absl::Seconds(is_mixture ? Count(40, 120) : has_long_steps ? 50 : 20);
    s.switches_at_locks = dice_.OneIn(3);
    s.small_limits = dice_.OneIn(4);
    s.members = changes_members ? 3 : dice_.Pick({1, 3, 3, 3, 3, 3, 3, 5});
    s.has_spare_host = changes_members;
    s.distant = dice_.OneIn(3);
    s.delays_threads = dice_.OneIn(2);
    s.auth = Wants(Theme::kAccess, s.theme == Theme::kRecovery ? 3 : 8);
    s.limits_guest = s.auth && dice_.OneIn(3);
    s.small_log = dice_.OneIn(2);
    s.small_quota = s.theme == Theme::kSpace && dice_.OneIn(2);
    s.compacts_by_time = dice_.OneIn(s.theme == Theme::kSpace ? 2 : 8);
    s.staged = Wants(Theme::kRollouts, 12);
    s.harm_kind =
        dice_.Pick({HarmKind::kCrash, HarmKind::kHang, HarmKind::kErrors, HarmKind::kInvalid});
    s.probation = absl::Seconds(dice_.Pick({0, 0, 0, 0, 5, 60}));
    s.large_prefixes = dice_.OneIn(2);
  }

  void AddMixture() {
    AddFaults();
    if (Wants(Theme::kData, settings_.theme == Theme::kRollouts ? 6 : 2)) AddDataClients();
    if (settings_.theme == Theme::kRecovery) AddRecoveries();
    if (settings_.staged || Wants(Theme::kMirrors, settings_.theme == Theme::kRecovery ? 2 : 6)) {
      AddServices();
    }
    if (Wants(Theme::kLifetimes, 8)) AddLifetimes();
    if (Wants(Theme::kAccess, 6)) AddAccess();
    if (settings_.theme == Theme::kSpace) AddSpace();
    if (Wants(Theme::kGuards, settings_.theme == Theme::kRecovery ? 2 : 20)) Start("EditTable");
    if (dice_.OneIn(4)) Add("CompactHistory", Count(1, 3));
    if (dice_.OneIn(3)) Start("StartHealthProbe");
    if (needs_agent_ || dice_.OneIn(3)) {
      Start("StartAgent");
      if (dice_.OneIn(3)) Add("RestartAgent", Count(1, 3));
    }
    if (dice_.OneIn(3)) Start("StartReadProbe");
    if (settings_.theme == Theme::kBackups) AddBackups();
    if (settings_.theme != Theme::kBackups && dice_.OneIn(4)) Start("StartTenant");
    if (dice_.OneIn(settings_.theme == Theme::kRecovery ? 6 : 16)) AddSharedCache();
  }

  void AddSharedCache() {
    AddAt(dice_.Seconds(0, 2), "ShareCacheAmongWorkers",
          {{"size", dice_.Pick({"small", "large"})}});
  }

  void AddFleet() {
    settings_.fleet = true;
    const bool staged = !dice_.OneIn(3);
    settings_.staged = staged && dice_.OneIn(6);
    const bool has_check = !staged && dice_.OneIn(2);
    steps_ = has_check ? DrawCheckedFleetSteps(dice_) : DrawFleetSteps(staged, dice_);
    if (settings_.staged) AddServices();
    if ((staged || has_check) && dice_.OneIn(3)) AddFaults();
  }

  void AddOutage() {
    settings_.accounts = true;
    settings_.auth = dice_.OneIn(2);
    for (const char* reader :
         {"StartLoginService", "StartReadProbe", "StartAgent", "StartApplication", "StartGateway"})
      Start(reader);
    if (dice_.OneIn(3)) AddAt(dice_.Seconds(6, 10), "MakeLoginCacheReadOnly");
    AddAt(dice_.Seconds(8, 15), "DisableAccount");
    AddAt(dice_.Seconds(20, 30), "CauseOutage",
          {{"of", dice_.Pick({"quorum", "members", "network"})},
           {"length", dice_.Pick({"1m", "10m", "3h", "6h", "73h"})},
           {"readers", dice_.Pick({"stay", "restart", "reboot"})}});
  }

  // These steps have their own clients. Others would repeat each violation under more names.
  void AddSecondCluster() {
    if (dice_.OneIn(2)) return Start(dice_.Pick({"ReuseAddress", "ShareCacheWithStaging"}));
    if (dice_.OneIn(6)) return AddAt(dice_.Seconds(0, 5), "RestoreOneMemberFirst", {});
    if (dice_.OneIn(3)) {
      settings_.has_spare_host = true;
      return AddAt(dice_.Seconds(0, 5), "RestoreOnOneMachine",
                   {{"intent", dice_.Pick({"recovery", "copy", "drill"})}});
    }
    AddAt(dice_.Seconds(0, 5), "RunDrill",
          {{"place", dice_.Pick({"elsewhere", "same"})},
           {"flag", dice_.Pick({"copy", "replace-source"})}});
  }

  void AddBackups() {
    AddAt(dice_.Seconds(0, 10), "RunBackupJob",
          {{"keep", dice_.Pick({"1", "2", "7"})},
           {"mishap", dice_.Pick({"none", "none", "rebuilt-machine", "lost-increment",
                                  "empty-store", "large-delete"})}});
  }

  void AddOverload() {
    settings_.accounts = settings_.small_quota = true;
    settings_.compacts_by_time = false;
    Start("StartLoginService");
    AddAt(dice_.Seconds(3, 10),
          dice_.Pick({"FloodStore", "FloodLimitedPrefix", "DeleteByMistake", "ReplaceDataSet",
                      "SqueezeOneDisk", "KeepDiskShort", "RewriteOnSmallDisk", "RestAfterBurst",
                      "StrainMemory", "ImportOverSlowLinks", "OverwriteLimitedPrefix"}));
  }

  // Most kinds of fault are disabled in a run, so that the remaining ones happen often.
  void AddFaults() {
    const bool needs_calm = settings_.theme != Theme::kData && settings_.theme != Theme::kLifetimes;
    if (dice_.OneIn(needs_calm ? 2 : 4)) return;
    for (int kinds = Count(1, 3); kinds > 0; --kinds) {
      const std::string kind = dice_.Pick(
          {"KillMember", "RestartMember", "PauseMember", "CutMemberPower", "IsolateMember",
           "CutOneLink", "CutOffClients", "DropConnections", "StallDisk", "FillDisk"});
      settings_.cuts_power = settings_.cuts_power || kind == "CutMemberPower";
      Add(kind, Count(1, needs_calm ? 3 : 6));
    }
    if (dice_.OneIn(6)) Add("LoseQuorumForLong");
    if (dice_.OneIn(6)) AddBlackout();
  }

  void AddBlackout() {
    settings_.cuts_power = true;
    Add("CutAllPower");
  }

  void AddDataClients() {
    Start("StartLibraryClient", Count(1, 2));
    Start("StartEtcdClient", Count(0, 2));
    Start("StartWatcher", Count(0, 2));
    if (dice_.OneIn(2)) Start("StartSessionClient", Count(1, 2));
    if (dice_.OneIn(2)) Start("StartBusyMirror");
    if (dice_.OneIn(12)) Add("WriteBurst");
    if (settings_.theme == Theme::kData && dice_.OneIn(2)) Add("OverwhelmReaders");
  }

  void AddRecoveries() {
    // A joining member then needs several round trips to receive the log.
    if (dice_.OneIn(4)) Start("OverwhelmReaders");
    Start("StartLibraryClient");
    for (int count = Count(1, 4); count > 0; --count) {
      Add(dice_.Pick({"MoveLeader", "LoseDisk", "DamageDisk", "FailDisk", "RestoreTwice",
                      "SaveSnapshotDuringRebuild", "ReplaceMachine", "AddAndRemoveMember",
                      "ForceNewCluster", "ForceStandby", "ForceLaggard", "ForceAnotherSurvivor",
                      "RestoreBackup", "RestoreElsewhere", "RestoreAfterForce", "RevertDisks",
                      "RevertOneDisk", "RevertDisksAfterForce", "LoseMostDisks"}));
    }
  }

  void AddServices() {
    Start("StartApplication", Count(1, 4));
    if (dice_.OneIn(4)) Start("StartIdleService", Count(1, 2));
    if (dice_.OneIn(6)) Start("StartFailingJob");
    // A gateway rightly halts all later rollouts, so they test little.
    if (dice_.OneIn(12)) Add("StartGateway");
    if (dice_.OneIn(2)) Start("StartWatcher");
    Add("ChangeWell", Count(1, 4));
    if (settings_.theme == Theme::kRollouts) Add("DeliverChanges");
    if (dice_.OneIn(2)) Add("ChangeBadly", Count(1, 2));
    if (dice_.OneIn(2)) Add("ChangeUnstagedKey", Count(1, 12));
    if (dice_.OneIn(3)) Add("ResetServiceConnections", Count(2, 10));
    if (settings_.staged && dice_.OneIn(2)) Start("InspectCaches");
    if (settings_.staged && dice_.OneIn(6)) Add("ChangeBeforeOutage");
    if (dice_.OneIn(2)) Add("ChangeMind", Count(1, 3));
    if (settings_.staged && dice_.OneIn(4)) Add("HaltRollout", Count(2, 5));
    if (settings_.staged && dice_.OneIn(5)) Add("HurryRollout", Count(1, 3));
    if (dice_.OneIn(settings_.staged ? 6 : 3)) Add("OverrideValue");
    if (dice_.OneIn(5)) Add("DeleteEverything");
    if (dice_.OneIn(4))
      Add(settings_.staged && !dice_.OneIn(3) ? "ProposeGrowth" : "GrowAndApprove");
    if (dice_.OneIn(2)) AddIncidents();
    if (settings_.staged && dice_.OneIn(5)) Add("ChangeAfterAccident");
    if (settings_.staged && dice_.OneIn(5)) Add("HurryBadChange");
  }

  void AddIncidents() {
    Add(dice_.Pick({"RestartService", "KillService", "RebootService", "ExitWithoutClose"}),
        dice_.Pick({1, 1, 4}));
  }

  void AddLifetimes() {
    Start("StartLeaseHolder", Count(0, 2));
    Start("StartExpiringWriter", Count(0, 1));
    Start("StartLifetimeMirror", Count(0, 1));
    if (!dice_.OneIn(3)) AddWorker();
    if (AddWrongClock() && !dice_.OneIn(3)) AddBlackout();
    if (settings_.members == 1 || dice_.OneIn(4)) Add("PauseMember", Count(1, 4));
  }

  bool AddWrongClock() {
    // The manual promises nothing for a wrong clock in a cluster of one, or during a recovery.
    if (settings_.members < 3 || settings_.has_spare_host || dice_.OneIn(2) ||
        std::ranges::count(steps_, "SetClockWrong", &Step::name) > 0)
      return false;
    AddAt(dice_.Seconds(0, 30), "SetClockWrong");
    if (dice_.OneIn(2)) AddAt(dice_.Seconds(30, 60), "MoveWrongClock");
    return true;
  }

  void AddWorker() {
    if (std::ranges::count(steps_, "StartWorker", &Step::name) == 0) Start("StartWorker");
    needs_agent_ = true;
  }

  void AddFollowers() {
    for (const char* range : {dice_.Pick({"/followed/", "/followed/", "/followed/k0"}), "/config/",
                              dice_.Pick({"/data/", "/sessions/"})}) {
      AddAt(dice_.Seconds(0, 10), "StartFollower", {{"range", range}});
    }
    Add("ChangeFollowedKeys", Count(1, 4));
    Add("OverrideAtAgent", Count(0, 2));
  }

  void AddAccess() {
    Start("StartGateway", Count(1, 2));
    Add("ChangeCredential", Count(3, 12));
    if (dice_.OneIn(2)) AddIncidents();
    if (dice_.OneIn(4)) AddWorker();
    if (dice_.OneIn(2)) {
      settings_.accounts = true;
      Start("StartLoginService");
      Add("DisableAccount");
    }
    if (!settings_.auth) return;
    Start("StartLibraryClient");
    Start("StartGuest");
    Start("StartGuestMirror");
    if (AddWrongClock()) Start("StartEtcdClient");
    if (settings_.limits_guest) Add("IsolateMember", 3);
    for (int count = Count(1, 4); count > 0; --count) {
      Add(dice_.Pick({"RevokeGuest", "RevokeGuest", "RevokeGuest", "EndTokens",
                      "ChangeAccessBehindMember", "RevokeGuestInOutage", "RevokeGuestInOutage",
                      "EndTokens", "RecoverRootPassword"}));
    }
  }

  void AddSiteAgents() {
    settings_.site_agents = true;
    const bool has_outage = settings_.theme == Theme::kOutage;
    const auto moment = [&] {
      return dice_.Seconds(5, has_outage ? 100 : absl::ToDoubleSeconds(settings_.length));
    };
    for (int count = Count(0, 3); count > 0; --count) {
      AddAt(moment(), "DisturbSiteAgents",
            {{"how", dice_.Pick({"kill", "reboot", "wipe", "pause", "cut-off"})},
             {"which", dice_.Pick({"one", "one", "both"})},
             {"length", dice_.Pick({"1s", "8s", "30s"})}});
    }
    for (int count = Count(1, 3); count > 0; --count) AddAt(moment(), "StartNewMachine");
  }

  void AddSpace() {
    Add("RewriteLargeValue");
    if (dice_.OneIn(2)) Add(dice_.Pick({"AddAndRemoveMember", "LoseDisk"}), 2);
  }

  Plan Finish() {
    for (Step& step : steps_) step.at = absl::Trunc(step.at, absl::Milliseconds(1));
    std::ranges::stable_sort(steps_, {}, &Step::at);
    return {settings_, std::move(steps_)};
  }

  Dice dice_;
  Settings settings_;
  std::vector<Step> steps_;
  bool needs_agent_ = false;
};

}  // namespace

const std::map<std::string_view, bool Settings::*>& SettingFlags() {
  static const std::map<std::string_view, bool Settings::*> flags = {
      {"accounts", &Settings::accounts},
      {"auth", &Settings::auth},
      {"compacts_by_time", &Settings::compacts_by_time},
      {"cuts_power", &Settings::cuts_power},
      {"delays_threads", &Settings::delays_threads},
      {"distant", &Settings::distant},
      {"fleet", &Settings::fleet},
      {"has_spare_host", &Settings::has_spare_host},
      {"large_prefixes", &Settings::large_prefixes},
      {"limits_guest", &Settings::limits_guest},
      {"site_agents", &Settings::site_agents},
      {"small_limits", &Settings::small_limits},
      {"small_log", &Settings::small_log},
      {"small_quota", &Settings::small_quota},
      {"staged", &Settings::staged},
      {"switches_at_locks", &Settings::switches_at_locks}};
  return flags;
}

std::string Settings::ToString() const {
  std::string text = fmt::format(
      "theme {}, members {}, harm {}, probation {}", kThemeNames.at(static_cast<size_t>(theme)),
      members, kHarmKindNames.at(static_cast<size_t>(harm_kind)), absl::FormatDuration(probation));
  for (const auto& [name, flag] : SettingFlags()) {
    if (this->*flag) text += fmt::format(", {}", name);
  }
  return text;
}

Plan DrawPlan(uint64_t seed, bool benchmark) {
  return benchmark ? Planner(seed).DrawBenchmark() : Planner(seed).Draw();
}

}  // namespace holdfast::simulation
