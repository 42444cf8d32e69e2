// What a seed decides before its run begins: the cluster's settings, and a list of steps.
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

// The part of the product that a run is mostly about. Other parts join at random.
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

// The one way in which bad configuration harms the applications of a run.
enum class Poison { kCrash, kHang, kErrors, kInvalid };

struct Settings {
  Theme theme = Theme::kData;
  absl::Duration length;  // In which steps begin.
  int members = 3;
  bool has_spare_host = false;
  bool distant = false;
  bool delays_threads = false;
  bool cuts_power = false;
  bool auth = false;
  // The permissions of the user `guest` have an age limit.
  bool limits_guest = false;
  // The first member has --store-format=2.
  bool keeps_format = false;
  bool small_log = false;
  bool small_quota = false;
  bool compacts_by_time = false;
  bool staged = false;
  Poison poison = Poison::kCrash;
  absl::Duration probation;

  std::string ToString() const;
};

// Runs on a thread of its own in the operator's process, and returns when it is over. A step that
// starts a client returns at once.
using Action = void (*)(World&, Dice);

struct Step {
  Moment at;
  std::string_view name;
  Action action = nullptr;
  uint64_t seed = 0;
};

struct Plan {
  Settings settings;
  std::vector<Step> steps;  // In the order of their times.
};

// With `benchmark`, the plan has three members, five mirrors, one writer and no fault.
Plan DrawPlan(uint64_t seed, bool benchmark);

}  // namespace holdfast::simulation
