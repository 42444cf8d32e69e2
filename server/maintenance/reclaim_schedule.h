// Decides when a member rewrites its files to free the space of deleted and overwritten records.
//
// RocksDB does that only in the course of further writes, so this covers a store that has become
// quiet, one that is mostly dead records, and a disk that is short of space. The class has no
// thread and no clock.
#pragma once

#include <cstdint>
#include <optional>

#include "absl/time/time.h"

namespace holdfast::server {

class ReclaimSchedule {
 public:
  static constexpr absl::Duration kInterval = absl::Seconds(10);
  // A quiet store is rewritten for this much, if that is also a quarter of the size in use.
  static constexpr uint64_t kQuietDeadBytesMin = uint64_t{2} << 20;
  // A rewrite that is short of space is worth its cost for this much.
  static constexpr uint64_t kDeadBytesMin = uint64_t{8} << 20;
  // A busy store is rewritten for this much, if that is also more than the size in use.
  static constexpr uint64_t kBusyDeadBytesMin = uint64_t{1} << 30;
  // The pause after a rewrite is this many times as long as the rewrite, unless space is short.
  static constexpr int kPauseFactor = 50;

  struct State {
    absl::Duration now;
    uint64_t file_bytes = 0;
    uint64_t in_use_bytes = 0;
    uint64_t spare_bytes = 0;  // The free space beyond the disk's reserve.
    int64_t revision = 0;
    int64_t compact_revision = 0;
    bool is_urgent = false;  // PlanSpace asks for the rewrite.
  };

  // Call this every kInterval. If it returns true, rewrite the files and call NoteRewritten.
  bool IsDue(const State& state);
  void NoteRewritten(const State& state);
  // Returns the bytes that an urgent rewrite would free, or 0 if it is not worth its cost.
  uint64_t ReclaimableBytes(const State& state) const;

 private:
  State last_;
  absl::Duration paused_until_ = -absl::InfiniteDuration();
  uint64_t left_bytes_ = 0;  // What the last rewrite could not free.
  // The tombstones among that can be freed once this revision is compacted.
  std::optional<int64_t> retry_at_;
  bool is_retry_ = false;
};

}  // namespace holdfast::server
