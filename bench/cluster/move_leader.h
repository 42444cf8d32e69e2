// Transfers the leadership of a local cluster.
#pragma once

#include "absl/status/status.h"
#include "bench/cluster/local_cluster.h"

namespace holdfast::bench {

// Calls MoveLeader at the member `leader`, and returns when it has responded. Unavailable: the
// transfer failed, or one of the two members did not respond.
absl::Status MoveLeader(const LocalCluster& cluster, int leader, int target);

}  // namespace holdfast::bench
