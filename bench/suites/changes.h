// `holdfast-bench changes` measures how long a history query and a rollback take in a large store,
// and the latency of other puts meanwhile. It also measures `holdfastctl apply`, which writes a
// directory of files to keys, and what revision metadata (who made a change, when and why) and a
// schema add to the cost of a put.
#pragma once

#include <atomic>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// Runs the benchmark and logs progress to stderr. The report does not pass if a call failed or a
// rollback left a difference. A missed performance goal is only reported.
absl::StatusOr<BenchReport> ChangesBench(const Options& options,
                                         const std::atomic<bool>& cancelled);

// The part "apply". For each number of files, it adds a table to each of the first options.runs
// elements of `turns`, which hold the results of one run each. It appends its performance goals to
// `goals`.
absl::Status MeasureApply(const Options& options, const std::atomic<bool>& cancelled,
                          std::vector<Turn>& turns, std::vector<SuiteGoal>& goals);

// The part "notes", which measures revision metadata. It fills one element of `turns` for each pair
// of clusters with and without that metadata, and adds its goals.
absl::Status MeasureMetadata(const Options& options, const std::atomic<bool>& cancelled,
                             std::vector<Turn>& turns, std::vector<SuiteGoal>& goals);

// The part "schemas". It does the same for clusters with and without a schema.
absl::Status MeasureSchemas(const Options& options, const std::atomic<bool>& cancelled,
                            std::vector<Turn>& turns, std::vector<SuiteGoal>& goals);

}  // namespace holdfast::bench
