// holdfast-bench go-client, tls and idle: the client port as etcd's Go client finds it.
// docs/internals/bench.md, "The client port", says what is measured.
#pragma once

#include <atomic>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// REQUIRES: UsesGoLoad(options.command).
absl::StatusOr<BenchReport> ClientPortBench(const Options& options,
                                            const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
