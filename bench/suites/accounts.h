// Runs `holdfast-bench accounts`, which measures what holdfast::Accounts takes to check passwords,
// API keys and login sessions. See docs/internals/bench.md.
#pragma once

#include <atomic>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

absl::StatusOr<BenchReport> AccountsBench(const Options& options,
                                          const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
