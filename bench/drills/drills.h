// holdfast-bench drill: see docs/internals/drills.md.
#pragma once

#include <atomic>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/drills/drill_run.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// Runs what options.drill.names asks for, one after the other, each on a store of its own, and
// leaves a plot of each in options.drill.out. Not passed: a goal was missed, or a drill could not
// be carried out. InvalidArgument: an unknown name, or the directory cannot be made.
absl::StatusOr<BenchReport> RunDrills(const Options& options, const std::atomic<bool>& cancelled);
// The same for the given drills, whatever options.drill.names says.
absl::StatusOr<BenchReport> PlayDrills(const std::vector<const DrillEntry*>& drills,
                                       const Options& options, const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
