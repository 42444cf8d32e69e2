// The plan of a simulation run, which is drawn from the seed before the run begins. It consists of
// the cluster's settings and a list of timed steps, such as faults and operator commands.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "tests/simulation/dice.h"
#include "tests/simulation/kernel/kernel.h"
#include "tests/simulation/step_kinds.h"

namespace holdfast::simulation {

// The part of the product that a run mostly exercises. Other parts are added at random.
enum class Theme {
  kData,
  kRecovery,
  kMirrors,
  kRollouts,
  kLifetimes,
  kAccess,
  kSpace,
  kGuards,
  kFleet,
  kOutage,
  kIdentity,
  kBackups,
  kLimits,
  kSharing,
  kBenchmark
};

inline constexpr std::array kThemeNames = {
    "data",  "recovery", "mirrors",  "rollouts", "lifetimes", "access",  "space",    "guards",
    "fleet", "outage",   "identity", "backups",  "limits",    "sharing", "benchmark"};

// How a bad configuration value harms the applications. With kErrors they keep running and report
// the data as bad, and with kInvalid their validator rejects it. Each run uses only one kind.
enum class HarmKind { kCrash, kHang, kErrors, kInvalid };
inline constexpr std::array kHarmKindNames = {"crash", "hang", "errors", "invalid"};

struct Settings {
  Theme theme = Theme::kData;
  absl::Duration length;  // The clients run for this long, or until the last step is over.
  int members = 3;
  bool has_spare_host = false;  // Whether there is one more machine, for a new member.
  // Whether hosts have network latencies of milliseconds instead of microseconds.
  bool distant = false;
  bool delays_threads = false;  // Whether threads are sometimes scheduled late.
  bool cuts_power = false;      // Whether the members' machines may lose unsynced writes.
  bool auth = false;
  bool accounts = false;  // Whether the store has the accounts that login services check.
  bool fleet = false;     // Whether the store has the configuration of the fleet (fleet.h).
  // Whether two site agents feed the mirrors. They need certificates if `auth` is on, and the
  // simulation has none.
  bool site_agents = false;
  // Whether the configuration and the credentials are so large that disk caches append changes.
  bool large_prefixes = false;
  // Whether the members' threads may also switch before they take a free lock.
  bool switches_at_locks = false;
  // Sets the members' caches, transfer rates and concurrent loads far below their defaults.
  bool small_limits = false;
  // Whether the permissions of the user `guest` have an age limit, so that a member with older data
  // rejects the user.
  bool limits_guest = false;
  bool small_log = false;         // Sets --snapshot-count=100 and --log-bytes=1M.
  bool small_quota = false;       // Sets a quota of 10 MiB.
  bool compacts_by_time = false;  // Sets --auto-compaction-retention=20s.
  // Whether the operator makes /config/app/ a staged prefix, whose changes need a rollout, in which
  // they reach a few clients first.
  bool staged = false;
  HarmKind harm_kind = HarmKind::kCrash;
  // How long a service must serve new data before a crash is no longer blamed on that data.
  // If it is zero, services have the default policy. Otherwise they name `fail-static`.
  absl::Duration probation = absl::ZeroDuration();
  bool has_guards() const { return probation > absl::ZeroDuration(); }

  std::string ToString() const;
};

// Returns the settings that are on or off, by name.
const std::map<std::string_view, bool Settings::*>& SettingFlags();

// The seed of a step is drawn below this, which keeps it short in a scenario.
inline constexpr uint64_t kStepSeeds = 1'000'000'000;

struct Step {
  Moment at;         // Counted from the end of the setup.
  std::string name;  // Its key in StepKinds().
  OptionTexts options = {};
  // Seeds the step's Dice. If it is absent, it is drawn from the run's seed.
  std::optional<int64_t> seed = {};
};

struct Plan {
  Settings settings;
  std::vector<Step> steps;  // Sorted by time.
};

// Returns the plan for a seed. With `benchmark`, the plan has three members, five mirrors (clients'
// local copies of a prefix), one writer and no faults.
Plan DrawPlan(uint64_t seed, bool benchmark);

}  // namespace holdfast::simulation
