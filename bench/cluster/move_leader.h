// Transfers the leadership of a local cluster.
#pragma once

#include "absl/status/status.h"
#include "bench/cluster/local_cluster.h"

namespace holdfast::bench {

// Calls MoveLeader at the member `leader`, to make `target` the leader, and returns when it has
// responded. Both are indexes of members in `cluster`, not member ids. Unavailable: the transfer
// failed, or one of the two members did not respond.
absl::Status MoveLeader(const LocalCluster& cluster, int leader, int target);

}  // namespace holdfast::bench
