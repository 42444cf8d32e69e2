// Thousands of clients that come to one member of this machine, each on a connection of its own.
//
// They speak gRPC by nghttp2 on one thread. As channels of gRPC they would take the member's cores,
// and hold up the calls of this process that are measured beside them.
#pragma once

#include <atomic>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "bench/load/histogram.h"

namespace holdfast::bench {

struct CrowdClient {
  std::string user = {};   // logs in first, with kBenchPassword; empty: does not
  std::string token = {};  // from before; goes with its first call
};

struct CrowdPlan {
  int port = 0;  // on loopback, in plain text
  std::vector<CrowdClient> clients;
  std::string key;        // which each reads, from the member's own state
  absl::Duration spread;  // they arrive evenly over it, whatever the member does
};

// From the moment at which each was due to the answer of its read. `all_served` is set before the
// connections are closed. The first call that fails ends it; so does a minute without an answer.
// FailedPrecondition: this process may not have so many descriptors.
absl::StatusOr<LatencyHistogram> RunCrowd(const CrowdPlan& plan, std::atomic<bool>& all_served,
                                          const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
