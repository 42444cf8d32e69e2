// holdfast-bench mirror --open: how long a service takes to open a large mirror, and how much
// memory it needs. Each size gets a new cluster, and each start a new process (mirror_process.h).
#pragma once

#include <atomic>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// The report does not pass if a mirror fails to open, or lacks a key. REQUIRES: the options ask for
// local servers without TLS.
absl::StatusOr<BenchReport> MirrorOpenBench(const Options& options,
                                            const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
