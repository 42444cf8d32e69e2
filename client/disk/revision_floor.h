// A floor is an empty file whose name says that a start needs at least one revision of one store
// (docs/internals/disk-cache.md, "When a write fails"). It stands for a served change that no log
// has, so that the data of a process that lags behind cannot undo that change.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "absl/time/time.h"
#include "client/disk/cache_directory.h"
#include "client/disk/cached_state.h"
#include "client/disk/last_good.h"

namespace holdfast::internal {

// Returns true if the data lacks a change for which `files` has a floor.
bool IsBelowFloor(const CacheFiles& files, const CachedState& data);

// Creates and removes floors for one process. Only one thread at a time may use it.
class FloorKeeper {
 public:
  // `place` must outlive the keeper.
  explicit FloorKeeper(const CachePlace* place) : place_(*place) {}

  // Returns false if the floor could not be created. That takes no descriptor and no data block.
  bool Raise(const CacheUpdate& served, bool has_new_withdrawals);
  // Records the floors of a listing that was made before `now`, which is a BOOTTIME.
  void NoteSeen(const CacheFiles& files, absl::Duration now);
  // Call it when the log has all that this process has served. The store is proven to have had
  // these records at `proven_at`.
  void RemovePassed(const CachedState& data, absl::Duration proven_at);

 private:
  const CachePlace& place_;
  std::map<std::string, absl::Duration> seen_at_;  // By file name.
  std::string own_;                                // The name of the last one that was created.
};

}  // namespace holdfast::internal
