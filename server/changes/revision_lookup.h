// Resolves a revision or a time in a request (a Moment) to a revision that has not been compacted.
// Times are looked up in the revision metadata, which the store keeps with a revision to record
// when it was written. A time stands for the newest revision that was written at or before it.
//
// All functions are thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "holdfast/changes.pb.h"
#include "server/apply/revision_metadata.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// Returns OK if the store can be read at `revision`. Otherwise the OutOfRange error says which
// revisions are available. `state` is that of the view to read (View::applied).
absl::Status CheckReadable(const storage::AppliedState& state, int64_t revision);

// Returns the readable revision that `moment` stands for. An empty `moment` stands for the newest
// one. `now` is this member's wall clock time, which serves to reject times in the future. Returns
// OutOfRange if there is no such revision, or if the revision metadata lacks the timestamps to
// resolve a time.
absl::StatusOr<int64_t> RevisionOf(const storage::MvccStore::View& view, const v1::Moment& moment,
                                   absl::Time now);

}  // namespace holdfast::server
