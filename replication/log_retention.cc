#include "replication/log_retention.h"

#include <algorithm>
#include <utility>

namespace holdfast::raft {

Index LogRetention::TruncationLimit(Index wanted, Index truncated_index, uint64_t log_bytes,
                                    const std::map<NodeId, Progress>& members) {
  const std::map<NodeId, uint64_t> before = std::exchange(log_bytes_max_, {});
  Index limit = wanted;
  for (const auto& [id, p] : members) {
    // A snapshot in flight already prevents truncation by itself.
    if (p.state == ProgressState::kSnapshot || p.silent_ticks >= unreachable_ticks_) continue;
    // Right after a snapshot, the member has not acknowledged any entry yet.
    const Index peer_index = std::max(p.match_index, p.snapshot_index);
    if (peer_index >= wanted || peer_index < truncated_index || peer_index == Index(0)) continue;
    const auto known = before.find(id);
    const uint64_t max_bytes = known != before.end() ? known->second : log_bytes + slack_bytes_;
    log_bytes_max_[id] = max_bytes;
    if (log_bytes <= max_bytes) limit = std::min(limit, peer_index);
  }
  return limit;
}

}  // namespace holdfast::raft
