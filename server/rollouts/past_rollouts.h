// Finds the earlier rollouts of a prefix in the history of its records. Threads: any.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "absl/status/statusor.h"
#include "server/rollouts/board.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// The waiting rollout, the current one and up to `past` earlier ones, the newest first.
// Errors: the disk's.
absl::StatusOr<std::vector<v1::Rollout>> ListRollouts(const storage::MvccStore::View& view,
                                                      const StagedPrefix& staged, size_t past);

// Empty: the prefix has had no such rollout, or its history is compacted. Errors: the disk's.
absl::StatusOr<std::vector<v1::Rollout>> FindRollout(const storage::MvccStore::View& view,
                                                     const StagedPrefix& staged, int64_t id);

}  // namespace holdfast::server
