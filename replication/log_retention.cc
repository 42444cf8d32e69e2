#include "replication/log_retention.h"

#include <algorithm>
#include <utility>

namespace holdfast::raft {
Index LogHold::CutAt(Index wanted, Index mark, uint64_t log_bytes,
                     const std::map<NodeId, Progress>& members) {
  const std::map<NodeId, uint64_t> before = std::exchange(log_bytes_max_, {});
  Index cut = wanted;
  for (const auto& [id, p] : members) {
    // A snapshot in flight already prevents truncation by itself.
    if (p.state == ProgressState::kSnapshot || p.silent_ticks >= silent_ticks_) continue;
    // Right after a snapshot, the member has not acknowledged any entry yet.
    const Index has = std::max(p.match_index, p.snapshot_index);
    if (has >= wanted || has < mark || has == Index(0)) continue;
    const auto known = before.find(id);
    const uint64_t most = known != before.end() ? known->second : log_bytes + slack_bytes_;
    log_bytes_max_[id] = most;
    if (log_bytes <= most) cut = std::min(cut, has);
  }
  return cut;
}

}  // namespace holdfast::raft
