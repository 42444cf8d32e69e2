// Lists the newest revisions that changed or deleted keys under a prefix (Changes H2).
//
// There is no index for this. If most writes go to the prefix, those revisions are found at the end
// of the store's history, its list of all events in revision order. Otherwise the search goes
// through the prefix's keys, each of which links to its newest event, and each event to the one
// before.
//
// A HistorySearch holds a view of the store and the limits of the work, and only one thread at a
// time may use it.
#pragma once

#include <cstddef>
#include <cstdint>

#include "absl/status/status.h"
#include "holdfast/changes.pb.h"
#include "server/changes/search.h"

namespace holdfast::server {

// The default and the maximum number of revisions in one response.
inline constexpr int64_t kHistoryDefaultLimit = 50;
inline constexpr int64_t kHistoryLimitMax = 1000;
// The default and the maximum number of keys that are listed for each revision.
inline constexpr int64_t kHistoryDefaultKeys = 10;
inline constexpr int64_t kHistoryKeysMax = 100;
// The total size of the keys that one response lists. Further keys are only counted.
inline constexpr size_t kHistoryKeyBytesMax = size_t{16} << 20;

// Fills in all of `response` except its header. Returns InvalidArgument if the request's `limit` or
// `keys` is above its maximum or a number is negative, Cancelled if the search was cancelled, or a
// disk error.
absl::Status ListHistory(HistorySearch* search, const v1::HistoryRequest& request,
                         v1::HistoryResponse* response);

}  // namespace holdfast::server
