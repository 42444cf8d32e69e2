#include "tests/simulation/plan.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <utility>

#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

constexpr std::array kHarmKindNames = {"crash", "hang", "errors", "invalid"};

struct StepKind {
  std::string_view name;
  Action action;
};
#define STEP(action) \
  StepKind { #action, action }

class Planner {
 public:
  explicit Planner(uint64_t seed) : dice_(seed) {}

  Plan Draw() {
    DrawSettings();
    AddFaults();
    if (Wants(Theme::kData, 2)) AddDataClients();
    if (settings_.theme == Theme::kRecovery) AddRecoveries();
    if (settings_.staged || Wants(Theme::kMirrors, settings_.theme == Theme::kRecovery ? 2 : 6)) {
      AddServices();
    }
    if (Wants(Theme::kLifetimes, 8)) AddLifetimes();
    if (Wants(Theme::kAccess, 6)) AddAccess();
    if (settings_.theme == Theme::kSpace) AddSpace();
    if (Wants(Theme::kGuards, settings_.theme == Theme::kRecovery ? 2 : 20)) Start(STEP(EditTable));
    if (dice_.OneIn(4)) Add(STEP(CompactHistory), Count(1, 3));
    if (dice_.OneIn(3)) Start(STEP(StartHealthProbe));
    if (needs_agent_ || dice_.OneIn(3)) {
      Start(STEP(StartAgent));
      if (dice_.OneIn(3)) Add(STEP(RestartAgent), Count(1, 3));
    }
    return Finish();
  }

  Plan DrawBenchmark() {
    settings_.theme = Theme::kBenchmark;
    settings_.length = absl::Minutes(5);
    settings_.probation = absl::Minutes(1);
    Start(STEP(StartLibraryClient));
    Start(STEP(StartApplication), 5);
    Add(STEP(ChangeWell), 10);
    return Finish();
  }

 private:
  int Count(int from, int to) { return from + static_cast<int>(dice_.Below(to - from + 1)); }
  bool Wants(Theme theme, uint64_t else_one_in) {
    return settings_.theme == theme || dice_.OneIn(else_one_in);
  }

  void AddAt(Moment at, const StepKind& kind) {
    steps_.push_back({at, kind.name, kind.action, dice_.Next()});
  }

  void Start(const StepKind& kind, int count = 1) {
    while (count-- > 0) AddAt(dice_.Seconds(0, 2), kind);
  }

  void Add(const StepKind& kind, int count = 1) {
    while (count-- > 0) AddAt(dice_.Seconds(5, absl::ToDoubleSeconds(settings_.length)), kind);
  }

  void DrawSettings() {
    Settings& s = settings_;
    s.theme =
        dice_.Pick({Theme::kData, Theme::kData, Theme::kRecovery, Theme::kRecovery,
                    Theme::kRecovery, Theme::kMirrors, Theme::kMirrors, Theme::kRollouts,
                    Theme::kRollouts, Theme::kRollouts, Theme::kLifetimes, Theme::kLifetimes,
                    Theme::kAccess, Theme::kAccess, Theme::kSpace, Theme::kGuards, Theme::kGuards});
    const bool changes_members = s.theme == Theme::kRecovery || s.theme == Theme::kSpace;
    s.length = dice_.Seconds(40, 120);
    s.members = changes_members ? 3 : dice_.Pick({1, 3, 3, 3, 3, 3, 3, 5});
    s.has_spare_host = changes_members;
    s.distant = dice_.OneIn(3);
    s.delays_threads = dice_.OneIn(2);
    s.auth = Wants(Theme::kAccess, s.theme == Theme::kRecovery ? 3 : 8);
    s.limits_guest = s.auth && dice_.OneIn(3);
    s.keeps_format = !changes_members && dice_.OneIn(10);
    s.small_log = dice_.OneIn(2);
    s.small_quota = s.theme == Theme::kSpace && dice_.OneIn(2);
    s.compacts_by_time = dice_.OneIn(s.theme == Theme::kSpace ? 2 : 8);
    s.staged = Wants(Theme::kRollouts, 12);
    s.harm_kind =
        dice_.Pick({HarmKind::kCrash, HarmKind::kHang, HarmKind::kErrors, HarmKind::kInvalid});
    s.probation = absl::Seconds(dice_.Pick({5, 60}));
  }

  // Most kinds of fault are disabled in a run, so that the remaining ones happen often.
  void AddFaults() {
    const bool needs_calm = settings_.theme != Theme::kData && settings_.theme != Theme::kLifetimes;
    if (needs_calm ? !dice_.OneIn(settings_.theme == Theme::kRollouts ? 4 : 2) : dice_.OneIn(4))
      return;
    for (int kinds = Count(1, 3); kinds > 0; --kinds) {
      const StepKind kind =
          dice_.Pick({STEP(KillMember), STEP(RestartMember), STEP(PauseMember),
                      STEP(CutMemberPower), STEP(IsolateMember), STEP(CutOneLink),
                      STEP(CutOffClients), STEP(DropConnections), STEP(StallDisk), STEP(FillDisk)});
      settings_.cuts_power = settings_.cuts_power || kind.action == CutMemberPower;
      Add(kind, Count(1, needs_calm ? 3 : 6));
    }
    if (dice_.OneIn(6)) Add(STEP(LoseQuorumForLong));
    if (dice_.OneIn(6)) AddBlackout();
  }

  void AddBlackout() {
    settings_.cuts_power = true;
    Add(STEP(CutAllPower));
  }

  void AddDataClients() {
    Start(STEP(StartLibraryClient), Count(1, 2));
    Start(STEP(StartEtcdClient), Count(0, 2));
    Start(STEP(StartWatcher), Count(0, 2));
    if (dice_.OneIn(2)) Start(STEP(StartSessionClient), Count(1, 2));
    if (dice_.OneIn(2)) Start(STEP(StartBusyMirror));
    if (dice_.OneIn(12)) Add(STEP(WriteBurst));
    if (settings_.theme == Theme::kData && dice_.OneIn(2)) Add(STEP(OverwhelmReaders));
  }

  void AddRecoveries() {
    // A joining member then needs several round trips to receive the log.
    if (dice_.OneIn(4)) Start(STEP(OverwhelmReaders));
    Start(STEP(StartLibraryClient));
    for (int count = Count(1, 4); count > 0; --count) {
      Add(dice_.Pick({STEP(MoveLeader), STEP(LoseDisk), STEP(DamageDisk), STEP(ReplaceMachine),
                      STEP(AddAndRemoveMember), STEP(ForceNewCluster), STEP(ForceNewCluster),
                      STEP(RestoreBackup), STEP(RevertDisks)}));
    }
  }

  void AddServices() {
    Start(STEP(StartApplication), Count(1, 4));
    if (dice_.OneIn(4)) Start(STEP(StartIdleService), Count(1, 2));
    if (dice_.OneIn(6)) Start(STEP(StartFailingJob));
    if (dice_.OneIn(6)) Add(STEP(StartGateway));
    if (dice_.OneIn(2)) Start(STEP(StartWatcher));
    Add(STEP(ChangeWell), Count(1, 4));
    if (dice_.OneIn(2)) Add(STEP(ChangeBadly), Count(1, 2));
    if (dice_.OneIn(2)) Add(STEP(ChangeUnstagedKey), Count(1, 12));
    if (dice_.OneIn(3)) Add(STEP(ResetServiceConnections), Count(2, 10));
    if (settings_.staged && dice_.OneIn(2)) Start(STEP(InspectCaches));
    if (settings_.staged && dice_.OneIn(6)) Add(STEP(ChangeBeforeOutage));
    if (dice_.OneIn(2)) Add(STEP(ChangeMind), Count(1, 3));
    if (settings_.staged && dice_.OneIn(4)) Add(STEP(HaltRollout), Count(2, 5));
    if (settings_.staged && dice_.OneIn(5)) Add(STEP(HurryRollout), Count(1, 3));
    if (dice_.OneIn(settings_.staged ? 6 : 3)) Add(STEP(OverrideValue));
    if (dice_.OneIn(5)) Add(STEP(DeleteEverything));
    if (dice_.OneIn(4))
      Add(settings_.staged && !dice_.OneIn(3) ? STEP(ProposeGrowth) : STEP(GrowAndApprove));
    if (dice_.OneIn(2)) AddIncidents();
    if (settings_.staged && dice_.OneIn(5)) Add(STEP(ChangeAfterAccident));
    if (settings_.staged && dice_.OneIn(5)) Add(STEP(HurryBadChange));
  }

  void AddIncidents() {
    Add(dice_.Pick(
            {STEP(RestartService), STEP(KillService), STEP(RebootService), STEP(ExitWithoutClose)}),
        dice_.Pick({1, 1, 4}));
  }

  void AddLifetimes() {
    Start(STEP(StartLeaseHolder), Count(0, 2));
    Start(STEP(StartExpiringWriter), Count(0, 1));
    if (!dice_.OneIn(3)) AddWorker();
    if (AddWrongClock() && !dice_.OneIn(3)) AddBlackout();
    if (settings_.members == 1 || dice_.OneIn(4)) Add(STEP(PauseMember), Count(1, 4));
  }

  bool AddWrongClock() {
    // The manual promises nothing for a wrong clock in a cluster of one, or during a recovery.
    if (settings_.members < 3 || settings_.has_spare_host || dice_.OneIn(2) ||
        std::ranges::count(steps_, &SetClockWrong, &Step::action) > 0)
      return false;
    AddAt(dice_.Seconds(0, 30), STEP(SetClockWrong));
    return true;
  }

  void AddWorker() {
    if (std::ranges::count(steps_, &StartWorker, &Step::action) == 0) Start(STEP(StartWorker));
    needs_agent_ = true;
  }

  void AddAccess() {
    Start(STEP(StartGateway), Count(1, 2));
    Add(STEP(ChangeCredential), Count(3, 12));
    if (dice_.OneIn(2)) AddIncidents();
    if (dice_.OneIn(4)) AddWorker();
    if (!settings_.auth) return;
    Start(STEP(StartLibraryClient));
    Start(STEP(StartGuest));
    Start(STEP(StartGuestMirror));
    if (AddWrongClock()) Start(STEP(StartEtcdClient));
    if (settings_.limits_guest) Add(STEP(IsolateMember), 3);
    for (int count = Count(1, 4); count > 0; --count) {
      Add(dice_.Pick({STEP(RevokeGuest), STEP(RevokeGuest), STEP(RevokeGuest), STEP(EndTokens),
                      STEP(ChangeAccessBehindMember), STEP(RevokeGuestInOutage),
                      STEP(RevokeGuestInOutage), STEP(EndTokens), STEP(RecoverRootPassword)}));
    }
  }

  void AddSpace() {
    Add(STEP(RewriteLargeValue));
    if (dice_.OneIn(2)) Add(dice_.Pick({STEP(AddAndRemoveMember), STEP(LoseDisk)}), 2);
  }

  Plan Finish() {
    std::ranges::stable_sort(steps_, {}, &Step::at);
    return {settings_, std::move(steps_)};
  }

  Dice dice_;
  Settings settings_;
  std::vector<Step> steps_;
  bool needs_agent_ = false;
};

#undef STEP

}  // namespace

std::string Settings::ToString() const {
  std::string text = fmt::format(
      "theme {}, members {}, harm {}, probation {}", kThemeNames.at(static_cast<size_t>(theme)),
      members, kHarmKindNames.at(static_cast<size_t>(harm_kind)), absl::FormatDuration(probation));
  for (const auto& [is_on, name] : {std::pair{distant, "distant hosts"},
                                    {delays_threads, "delayed threads"},
                                    {auth, "auth"},
                                    {limits_guest, "an age limit for guest"},
                                    {keeps_format, "--store-format=2"},
                                    {small_log, "small log"},
                                    {small_quota, "small quota"},
                                    {compacts_by_time, "periodic compaction"},
                                    {staged, "staged prefix"}}) {
    if (is_on) text += fmt::format(", {}", name);
  }
  return text;
}

Plan DrawPlan(uint64_t seed, bool benchmark) {
  return benchmark ? Planner(seed).DrawBenchmark() : Planner(seed).Draw();
}

}  // namespace holdfast::simulation
