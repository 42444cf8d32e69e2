// The guards (built-in checks of each update) of the mirrors (local copies of a key prefix) that
// hold account records. They reject an update that deletes or invalidates too many users or API
// keys at once, because that is probably an accident (Accounts U4).
#pragma once

#include <string_view>

#include "absl/status/status.h"
#include "client/mirror/approved_changes.h"
#include "holdfast/snapshot.h"

namespace holdfast::internal {

// Returns FAILED_PRECONDITION if the update from `before` to `after` loses more than the fraction
// `share` (Policy::HoldIfDeletes) of the users or of the API keys under `prefix`. A `share` of 1 or
// more disables the check. `approved_changes` are the changes that an operator has already
// accepted, which count as part of `before`. The cost is proportional to the change, not to the
// size of the data.
// REQUIRES: both snapshots are of the same mirror, and `before` is the older one.
absl::Status CheckAccountLosses(std::string_view prefix, double share, const MirrorSnapshot& before,
                                const MirrorSnapshot& after,
                                const ApprovedChanges& approved_changes);

// The guard of the prefix with the private signing keys. It returns FAILED_PRECONDITION only for an
// update that empties the prefix. A private key without its signer record cannot sign anything.
absl::Status CheckSigningLosses(const MirrorSnapshot& before, const MirrorSnapshot& after,
                                const ApprovedChanges& approved_changes);

// Returns true if a tombstone (a marker key under the accounts' `prefix`) for the record at `key`
// was written between `before` and `after`, which marks its removal as intentional.
bool RemovedOnPurpose(std::string_view prefix, std::string_view key, const MirrorSnapshot& before,
                      const MirrorSnapshot& after);

// Returns true if the record at `key` is valid in `after`, or was removed on purpose.
bool IsDeliberateChange(std::string_view prefix, std::string_view key, const MirrorSnapshot& before,
                        const MirrorSnapshot& after);

}  // namespace holdfast::internal
