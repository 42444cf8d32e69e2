// holdfast-bench accounts: what the checks of holdfast::Accounts cost. See docs/internals/bench.md.
#pragma once

#include <atomic>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

absl::StatusOr<BenchReport> AccountsBench(const Options& options,
                                          const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
