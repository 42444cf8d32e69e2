// The `holdfast-bench` commands go-client, tls and idle measure the client port with etcd's Go
// client: its throughput, the cost of TLS, and the cost of idle connections. The section "The
// client port" of docs/internals/bench.md has the details.
#pragma once

#include <atomic>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// Runs the command that `options` selects. REQUIRES: it is one of those three.
absl::StatusOr<BenchReport> ClientPortBench(const Options& options,
                                            const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
