// Marker keys record acceptances and unfinished rollbacks (Changes M1). An acceptance is an
// approval that lets changes pass the guards of mirrors: the checks against mass deletions and
// sudden growth that protect a client's local copy of a prefix. A rollback restores a prefix to an
// earlier revision, and an undo reverts one revision. Markers are ordinary keys with JSON values,
// so they are replicated, backed up, and readable by any client and without a quorum.
//
//   holdfast/accepted/PREFIX    an Acceptance of all changes so far under PREFIX
//   holdfast/accepted-only/N    an Acceptance of one revision of a rollback or an undo
//   holdfast/repair/PREFIX      a Repair: the progress of an unfinished rollback in batches
//
// These keys are not reserved, so clients can write them too. Readers ignore a value that is not a
// marker's JSON, has no incarnation, or names a different prefix than the PREFIX in its key. All
// functions are thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "holdfast/changes.pb.h"
#include "holdfast/client.pb.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// The most acceptances that are stored. At this limit, a new one deletes the oldest one.
inline constexpr size_t kApprovalMarkersMax = 256;
// A rollback in batches takes several transactions. While this many are unfinished, another one is
// rejected.
inline constexpr size_t kUnfinishedRollbacksMax = 64;

// Returns true if `key` is under one of the three marker prefixes, whatever its value.
bool IsMarkerKey(std::string_view key);
// These three return the keys listed above. N is `planned_at_revision`, the newest revision of the
// store when the write was planned.
std::string AcceptedKey(std::string_view prefix);
std::string AcceptedOnlyKey(int64_t planned_at_revision);
std::string RollbackMarkerKey(std::string_view prefix);

// Encodes a marker (a v1::Acceptance or a v1::Repair) as JSON. The value cannot contain the
// revision that writes it, which is not known yet, so readers take that from the key's
// mod_revision.
std::string EncodeMarker(const google::protobuf::Message& marker);

struct ApprovalMarker {
  std::string key;
  v1::Acceptance approval;  // Its last revision is the key's mod_revision.
};
// Returns the acceptances of every incarnation of the cluster, newest first, or a disk error. A
// restore or a forced recovery begins a new incarnation.
absl::StatusOr<std::vector<ApprovalMarker>> ReadApprovals(const storage::MvccStore::View& view);

struct RollbackMarker {
  int64_t mod_revision = 0;  // That of the marker's key.
  // `lost` and `first_revision` are filled in. `lost` means that the rollback cannot be resumed,
  // for example because its target revision is compacted or it began in another incarnation.
  v1::Repair rollback;
};
// Returns the unfinished rollbacks, sorted by prefix. `incarnation` is the cluster's current one.
absl::StatusOr<std::vector<RollbackMarker>> ReadRollbackMarkers(
    const storage::MvccStore::View& view, uint64_t incarnation);

}  // namespace holdfast::server
