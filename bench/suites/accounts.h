// Runs `holdfast-bench accounts`, which measures what holdfast::Accounts takes to check passwords,
// API keys and login sessions. See docs/internals/bench.md.
#pragma once

#include <atomic>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// Runs the benchmark for each number of accounts in options.accounts.sizes. The report does not
// pass if a measurement failed. Returns Cancelled if `cancelled` is set during the run.
absl::StatusOr<BenchReport> AccountsBench(const Options& options,
                                          const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
