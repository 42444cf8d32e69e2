// Reads what releases up to 1.0.0 kept beside a cache file: its change log, the claim file and the
// journal (docs/internals/old-disk-caches.md). Nothing writes these formats.
#pragma once

#include <cstdint>
#include <functional>

#include "absl/status/statusor.h"
#include "client/disk/cache_directory.h"
#include "client/disk/cached_state.h"

namespace holdfast::internal {

using ChangeObserver = std::function<void(const EntryView& record)>;

// Completes `data`, which is a cache file by itself, with the steps up to `last_step` and with the
// journal. `observe` may be null, and receives each record that a step puts.
absl::StatusOr<CachedData> WithOldChanges(CachedData data, const CachePlace& place,
                                          uint32_t last_step, const ChangeObserver& observe);

// Returns true if the data of an earlier release has something that `own` lacks.
bool IsNewer(const CachedState& old, const CachedState& own);

}  // namespace holdfast::internal
