// Lists the newest revisions that changed or deleted keys under a prefix (Changes H2).
//
// There is no index for this. If most writes go to the prefix, those revisions are found at the end
// of the store's history. Otherwise the search goes through the prefix's keys, each of which links
// to its newest event, and each event to the one before.
//
// Only one thread at a time may use a HistorySearch.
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
// The total size of the keys that one response lists. Further keys are only counted.
inline constexpr size_t kHistoryKeyBytesMax = size_t{16} << 20;

// Fills in all of `response` except its header.
absl::Status ListHistory(HistorySearch* search, const v1::HistoryRequest& request,
                         v1::HistoryResponse* response);

}  // namespace holdfast::server
