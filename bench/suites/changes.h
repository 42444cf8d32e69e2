// holdfast-bench changes: how long history and a rollback take in a large store, how other puts
// fare meanwhile, how long an apply takes, and what the notes cost a put.
#pragma once

#include <atomic>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// Not passed if a call failed, or a rollback left a difference; a missed goal is a result. Progress
// goes to stderr.
absl::StatusOr<BenchReport> ChangesBench(const Options& options,
                                         const std::atomic<bool>& cancelled);

// The part "apply": a table in each of options.runs turns for each number of files, and its goals.
absl::Status MeasureApply(const Options& options, const std::atomic<bool>& cancelled,
                          std::vector<Turn>& turns, std::vector<SuiteGoal>& goals);

// The part "notes": a turn for each pair of clusters, and its goals.
absl::Status MeasureNotes(const Options& options, const std::atomic<bool>& cancelled,
                          std::vector<Turn>& turns, std::vector<SuiteGoal>& goals);

}  // namespace holdfast::bench
