// `holdfast-bench lease --ttl-keys` compares keys that expire without a lease with keys that never
// expire. It measures the CPU cost of puts, memory use, and how fast the keys are deleted.
#pragma once

#include <atomic>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// The report does not pass if a key was deleted early or not at all. A missed performance goal is
// only reported.
absl::StatusOr<BenchReport> ExpiringKeysBench(const Options& options,
                                              const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
