#include "server/maintenance/reclaim_schedule.h"

#include <algorithm>
#include <utility>

namespace holdfast::server {
namespace {

uint64_t DeadBytesOf(const ReclaimSchedule::State& state) {
  return state.file_bytes - std::min(state.file_bytes, state.in_use_bytes);
}

}  // namespace

bool ReclaimSchedule::IsDue(const State& state) {
  const uint64_t before = std::exchange(last_, state).file_bytes;
  const uint64_t dead = DeadBytesOf(state);
  left_bytes_ = std::min(left_bytes_, dead);
  if (state.is_urgent && ReclaimableBytes(state) > 0) {
    is_retry_ = dead - left_bytes_ < kDeadBytesMin;
    return true;
  }
  const uint64_t change = std::max(before, state.file_bytes) - std::min(before, state.file_bytes);
  const bool is_quiet = change < kDeadBytesMin / 8;
  // A backup or a snapshot may keep all the old files until it ends.
  const bool fits = state.spare_bytes >= state.in_use_bytes;
  const bool is_mostly_dead = dead >= std::max(kBusyDeadBytesMin, state.in_use_bytes);
  if ((!is_quiet && !is_mostly_dead) || !fits || state.now < paused_until_) return false;
  const uint64_t enough = std::max(kQuietDeadBytesMin, state.in_use_bytes / 4);
  is_retry_ = dead - left_bytes_ < enough;
  return !is_retry_ || (dead >= enough && state.compact_revision >= retry_at_.value_or(INT64_MAX));
}

uint64_t ReclaimSchedule::ReclaimableBytes(const State& state) const {
  uint64_t dead = DeadBytesOf(state);
  if (state.compact_revision < retry_at_.value_or(INT64_MAX)) dead -= std::min(dead, left_bytes_);
  // Under overwrites, about a tenth is always dead.
  return dead >= std::max(kDeadBytesMin, state.in_use_bytes / 8) ? dead : 0;
}

void ReclaimSchedule::NoteRewritten(const State& state) {
  paused_until_ = state.now + kPauseFactor * (state.now - last_.now);
  left_bytes_ = DeadBytesOf(state);
  retry_at_ = is_retry_ ? std::nullopt : std::optional(state.revision);
}

}  // namespace holdfast::server
