// Simulates a storm of thousands of clients that connect to one member on this machine, each with
// its own connection.
//
// The clients speak gRPC through nghttp2, on one thread. Real gRPC channels would take cores from
// the member, and delay the calls that this process measures at the same time.
#pragma once

#include <atomic>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "bench/load/histogram.h"

namespace holdfast::bench {

struct StormClient {
  std::string user = {};   // If set, the client first logs in as this user with kBenchPassword.
  std::string token = {};  // An earlier token, sent with the first call.
};

struct StormPlan {
  int port = 0;  // A plain-text port on loopback.
  std::vector<StormClient> clients;
  std::string key;        // Each client makes one serializable read of this key.
  absl::Duration spread;  // The clients arrive evenly over this time, however slow the member is.
};

// Runs the storm, and returns each client's time from its scheduled arrival to the response to its
// read. Sets `all_served` before it closes the connections. Fails as soon as one call fails, or
// after a minute without a response. Returns FailedPrecondition if this process may not open enough
// file descriptors, and Cancelled once `cancelled` is set.
absl::StatusOr<LatencyHistogram> RunClientStorm(const StormPlan& plan,
                                                std::atomic<bool>& all_served,
                                                const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
