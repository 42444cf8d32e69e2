// holdfast-bench write-path: the three goals of a put beside etcd, and what a put costs in each.
//
// The loads are those of compare (one unary client at the leader, many at all members) and of
// watch.
#pragma once

#include <atomic>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// Not passed if a turn failed or an event was not delivered once; a missed goal is a result.
// Progress goes to stderr.
absl::StatusOr<BenchReport> WritePathBench(const Options& options,
                                           const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
