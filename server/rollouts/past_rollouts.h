// Finds the earlier rollouts of a staged prefix in the store's history of its rollout records. A
// rollout tries a change on some clients before it commits it. A prefix is staged if its changes go
// through rollouts. The history is the past revisions that are not yet compacted. Thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "absl/status/statusor.h"
#include "server/rollouts/rollout_cache.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// Returns the waiting rollout (proposed but not started), the current one and up to `past` that
// have ended, even without a start, newest first. Returns an error if the disk read fails.
absl::StatusOr<std::vector<v1::Rollout>> ListRollouts(const storage::MvccStore::View& view,
                                                      const StagedPrefix& staged, size_t past);

// Returns the rollout with this id as the only element. The result is empty if the prefix has had
// no such rollout, or if its history is compacted. Returns an error if the disk read fails.
absl::StatusOr<std::vector<v1::Rollout>> FindRollout(const storage::MvccStore::View& view,
                                                     const StagedPrefix& staged, int64_t id);

}  // namespace holdfast::server
