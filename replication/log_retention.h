// Decides how much of its log a leader keeps for members that are catching up.
//
// A snapshot takes minutes to send and install, and its receiver then needs the entries that were
// written meanwhile. If the leader truncated those before sending them, the member would need
// another snapshot, and then another, for as long as writes continue. Sending part of the log is
// always cheaper.
//
// Retention is bounded. Nothing is kept for a member that is unreachable, or whose next entries are
// already truncated. For any other member, the log may grow by `slack_bytes` beyond its size when
// the member was first found to be behind. A member that is slower than the writers then gets a
// snapshot.
//
// The class starts no threads and does no locking.
#pragma once

#include <cstdint>
#include <map>

#include "base/ids.h"
#include "replication/progress.h"

namespace holdfast::raft {

class LogRetention {
 public:
  // A member counts as unreachable after `unreachable_ticks` ticks without a response.
  LogRetention(uint64_t slack_bytes, uint32_t unreachable_ticks)
      : slack_bytes_(slack_bytes), unreachable_ticks_(unreachable_ticks) {}

  // Returns the index up to which the log may be truncated, which is at most `wanted`. The log
  // begins after `truncated_index`, and its size is `log_bytes`. `members` is the leader's
  // replication progress for the other members. Each call also updates the per-member limits.
  Index TruncationLimit(Index wanted, Index truncated_index, uint64_t log_bytes,
                        const std::map<NodeId, Progress>& members);

 private:
  const uint64_t slack_bytes_;
  const uint32_t unreachable_ticks_;
  // For each member that entries are kept for, the log size at which retention ends.
  std::map<NodeId, uint64_t> log_bytes_max_;
};

}  // namespace holdfast::raft
