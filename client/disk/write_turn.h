// Decides whether this process writes a cache file now, or leaves that to another one that
// shares the directory (docs/internals/disk-cache.md, "Sharing a directory").
//
// This only saves duplicate work. A process that is suspended may hold the lock for ever, so the
// others write without it after a while, and no guarantee of the cache depends on it.
//
// Only one thread at a time may use a WriteTurn.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "base/clock.h"
#include "client/disk/cache_directory.h"
#include "client/process/descriptor.h"

namespace holdfast::internal {

class WriteTurn {
 public:
  // A process waits for the others until they have made no progress for this long.
  static constexpr absl::Duration kPatience = absl::Seconds(1);

  WriteTurn(CachePlace place, std::shared_ptr<const base::Clock> clock)
      : place_(std::move(place)), clock_(std::move(clock)) {}

  // Takes the lock for as long as the result exists. It never blocks: the result is invalid if
  // another process has the lock.
  absl::StatusOr<Fd> TryLock();
  // Records that this process waits for another already, so that its lock is no reason for more.
  void NoteWait() { was_locked_by_other_ = true; }
  // Returns true if the lock file existed and is gone, as after a cleanup job.
  bool IsLockFileRemoved();
  // Call this if another process has the lock. Returns true if, within kPatience, it was first
  // found to have it, or these temporary files have changed their size.
  bool IsAnotherWriting(const std::vector<std::string>& parts);

 private:
  absl::Duration Now() const { return absl::Nanoseconds(clock_->Sample().boot_ns); }

  const CachePlace place_;
  const std::shared_ptr<const base::Clock> clock_;
  bool had_lock_file_ = false;
  bool was_locked_by_other_ = false;
  uint64_t part_bytes_ = 0;
  absl::Duration waits_until_ = -absl::InfiniteDuration();
};

}  // namespace holdfast::internal
