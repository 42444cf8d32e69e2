// The plan of a simulation run, which is drawn from the seed before the run begins. It consists of
// the cluster's settings and a list of timed steps, such as faults and operator commands.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "tests/simulation/dice.h"
#include "tests/simulation/kernel/kernel.h"

namespace holdfast::simulation {

struct World;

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
  kBenchmark
};

inline constexpr std::array kThemeNames = {"data",   "recovery", "mirrors", "rollouts", "lifetimes",
                                           "access", "space",    "guards",  "benchmark"};

// How a bad configuration value harms the applications. Each run uses only one kind.
enum class HarmKind { kCrash, kHang, kErrors, kInvalid };

struct Settings {
  Theme theme = Theme::kData;
  absl::Duration length;  // The period in which steps begin.
  int members = 3;
  bool has_spare_host = false;
  // Whether hosts have network latencies of milliseconds instead of microseconds.
  bool distant = false;
  bool delays_threads = false;
  bool cuts_power = false;
  bool auth = false;
  // Whether the permissions of the user `guest` have an age limit.
  bool limits_guest = false;
  // Whether the first member has --store-format=2.
  bool keeps_format = false;
  bool small_log = false;
  bool small_quota = false;
  bool compacts_by_time = false;
  // Whether the operator makes /config/app/ a staged prefix, whose changes need a rollout.
  bool staged = false;
  HarmKind harm_kind = HarmKind::kCrash;
  absl::Duration probation;

  std::string ToString() const;
};

// The function of a step. It runs on its own thread in the operator's process, and returns when the
// step is over. A step that starts a client returns at once.
using Action = void (*)(World&, Dice);

struct Step {
  Moment at;
  std::string_view name;
  Action action = nullptr;
  uint64_t seed = 0;
};

struct Plan {
  Settings settings;
  std::vector<Step> steps;  // Sorted by time.
};

// Returns the plan for a seed. With `benchmark`, the plan has three members, five mirrors, one
// writer and no faults.
Plan DrawPlan(uint64_t seed, bool benchmark);

}  // namespace holdfast::simulation
