// The newest revisions that changed keys of a prefix, deleted keys too (Changes H2).
//
// No index is kept for this. Where the prefix is what gets written, they are the last events of the
// history. Where it is not, each of its keys knows its newest event, and that the one before.
//
// Threads: one at a time.
#pragma once

#include <cstddef>
#include <cstdint>

#include "absl/status/status.h"
#include "holdfast/changes.pb.h"
#include "server/changes/search.h"

namespace holdfast::server {

inline constexpr int64_t kHistoryDefaultLimit = 50;
inline constexpr int64_t kHistoryLimitMax = 1000;
inline constexpr int64_t kHistoryDefaultKeys = 10;
inline constexpr int64_t kHistoryKeysMax = 100;
// Of the keys that one answer names. Beyond it they are only counted.
inline constexpr size_t kHistoryKeyBytesMax = size_t{16} << 20;

// All but the header.
absl::Status ListHistory(Search* search, const v1::HistoryRequest& request,
                         v1::HistoryResponse* response);

}  // namespace holdfast::server
