// `holdfast-bench compare --rtt` compares Holdfast and etcd with their three members at different
// sites.
//
// A proxy delays the traffic between the members. The member at site A leads. The clients of each
// site call only the member at that site, without delay.
#pragma once

#include <atomic>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// Reports latency and throughput for each workload at each site. The only error is Cancelled.
// REQUIRES: options.compare.round_trips_ms has three values: the round trips A-B, A-C and B-C.
absl::StatusOr<BenchReport> CompareAcrossSites(const Options& options,
                                               const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
