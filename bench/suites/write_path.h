// `holdfast-bench write-path` compares puts with etcd's under several loads. It checks the goals
// for latency, throughput and CPU time, and reports what a put costs under each load.
//
// The loads are those of the commands `compare` (one unary client at the leader, or many clients at
// all members) and `watch`.
#pragma once

#include <atomic>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// Runs the benchmark and logs progress to stderr. The report does not pass if a run failed or an
// event was not delivered exactly once. A missed performance goal is only reported.
absl::StatusOr<BenchReport> WritePathBench(const Options& options,
                                           const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
