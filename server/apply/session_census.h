// Reads the table of write sessions (session_table.h) from a view of the store, on any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "server/apply/session_table.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// This is a single lookup.
absl::StatusOr<SessionClockRecord> ReadSessionClock(const storage::MvccStore::View& view);

// These two read the whole table.
absl::Status ForEachSession(const storage::MvccStore::View& view,
                            absl::FunctionRef<void(uint64_t id, const SessionRecord&)> visit);
// Returns the ids of the `count` sessions that have been idle for the longest time. The logged time
// is coarse, so of equally idle ones it takes those with the fewest writes.
absl::StatusOr<std::vector<uint64_t>> LongestIdleSessions(const storage::MvccStore::View& view,
                                                          size_t count);

}  // namespace holdfast::server
