// Measures one fleet of light clients, for `holdfast-bench mirror --fleet` with and without
// `--site-agents`. docs/reference/bench.md describes the phases.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

inline constexpr size_t kConnectionsOfLibrary = 8;

struct FleetPlan {
  // The first three begin with an idle phase and a phase of changes.
  enum class Phases {
    kChanges,
    kOutageAndRollout,   // Only local servers get these two.
    kListingAndRollout,  // `holdfastctl clients`, and a rollout.
    kStartInOutage,      // The clients start while every member is down.
  };

  std::string title;
  uint32_t size = 0;
  Phases phases = Phases::kChanges;
  size_t site_agents = 0;         // If it is 0, the members feed the fleet.
  bool ends_at_overload = false;  // If set, it does not wait for an overloaded fleet to recover.
};

struct FleetResult {
  absl::Status status;
  Table table = {};  // After a failure, it lacks the rows of the remaining phases.
  std::string version = {};
  // How the fleet has shown that it is too large for what feeds it. Empty if it has not.
  std::string overload = {};
};

// Starts new servers for `side`, unless they are given. REQUIRES: a plan with site agents has local
// servers of Holdfast.
FleetResult MeasureFleet(const Options& options, Side side, const FleetPlan& plan,
                         const std::atomic<bool>& cancelled);
// Adds the result's version and table to `turn`, and returns its status.
absl::Status AddFleetResult(const Options& options, const FleetResult& result, Turn& turn);

std::string FleetTitle(uint32_t size);
// Describes the load for the report's heading.
std::string FleetLoadText(const MirrorOptions& mirror);

}  // namespace holdfast::bench
