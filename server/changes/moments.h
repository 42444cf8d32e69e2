// Revisions and their notes: who made one, and which one was the last at some time.
//
// Threads: any.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "holdfast/changes.pb.h"
#include "server/apply/revision_notes.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// OutOfRange, in words that say what there is, unless the state as of it can be read.
absl::Status CheckReadable(const storage::AppliedState& state, int64_t revision);

// A revision that can be read. `now`: by this member's wall clock. OutOfRange also for a time that
// the notes do not settle.
absl::StatusOr<int64_t> RevisionOf(const storage::MvccStore::View& view, const v1::Moment& moment,
                                   absl::Time now);

}  // namespace holdfast::server
