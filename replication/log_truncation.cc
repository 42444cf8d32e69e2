#include "replication/log_truncation.h"

#include <algorithm>

namespace holdfast::raft {

LogTruncation::LogTruncation(const NodeOptions& options, const storage::LogStore& log,
                             const RaftCore& core, const DiskPressure& disks, Index flushed)
    : options_(options),
      log_(log),
      core_(core),
      disks_(disks),
      retention_(options.catch_up_bytes, options.core.election_ticks),
      flushed_(flushed),
      log_bytes_at_flush_(log.disk_bytes()) {}

LogTruncation::Step LogTruncation::NextStep() {
  if (is_flushing_) return Step::kNone;
  const bool is_wanted = trim_wanted_ || rest_wanted_;
  // A flush may have covered more than the core has heard of being applied.
  if (core_.applied() <= flushed_) return is_wanted ? Step::kTruncate : Step::kNone;
  const uint64_t log_bytes = log_.disk_bytes();
  log_bytes_at_flush_ = std::min(log_bytes_at_flush_, log_bytes);  // The log may have shrunk.
  is_flushing_ = is_wanted || core_.applied().value - flushed_.value >= options_.snapshot_count ||
                 log_bytes >= log_bytes_at_flush_ + options_.snapshot_log_bytes;
  return is_flushing_ ? Step::kFlush : Step::kNone;
}

Index LogTruncation::TailBeginsAfter(Index last, uint64_t bytes) const {
  return log_.TailBeginsAfter(last - std::min(last.value, options_.catch_up_entries), last, bytes);
}

Index LogTruncation::TruncationPoint(Index flushed) {
  is_flushing_ = false;
  log_bytes_at_flush_ = log_.disk_bytes();
  flushed_ = std::max(flushed_, flushed);
  const Index unneeded = std::min(flushed_, core_.applied());
  const Index mark = core_.log().mark_index();
  std::map<NodeId, Progress> members = core_.progress();
  Index to = TailBeginsAfter(unneeded, std::max(options_.snapshot_log_bytes / 4, kTailBytesMin));
  const bool rests = std::exchange(rest_wanted_, false);
  if (std::exchange(trim_wanted_, false)) {
    std::erase_if(members, [this](const auto& member) { return disks_.IsPaused(member.first); });
  } else if (rests) {
    to = TailBeginsAfter(unneeded, kTailBytesMin);
    // While the log is within its size, a member that is down is not made to need a snapshot.
    if (log_bytes_at_flush_ < options_.snapshot_log_bytes) {
      for (const auto& [id, member] : members) {
        if (member.match_index >= mark || member.match_index == Index())
          to = std::min(to, member.match_index);
      }
    }
  }
  for (const auto& [sending, index] : snapshots_) to = std::min(to, index);
  return retention_.TruncationLimit(to, mark, log_bytes_at_flush_, members);
}

}  // namespace holdfast::raft
