// Accounts U4: a set in which too many users, or API keys, are gone or damaged at once is held
// back.
#pragma once

#include <string_view>

#include "absl/status/status.h"
#include "client/mirror/excused.h"
#include "holdfast/snapshot.h"

namespace holdfast::internal {

// A Guard. `share`: Policy::HoldIfDeletes. Costs what has changed, not what there is.
// REQUIRES: both are of one mirror, `before` the older one.
absl::Status CheckAccountLosses(std::string_view prefix, double share, const MirrorSnapshot& before,
                                const MirrorSnapshot& after, const Excused& excused);

// Of the signing prefix: an emptied one is held. A private key without its signer signs nothing.
absl::Status CheckSigningLosses(const MirrorSnapshot& before, const MirrorSnapshot& after,
                                const Excused& excused);

// Whether somebody has said, since `before`, that he removes the record at `key`.
bool RemovedOnPurpose(std::string_view prefix, std::string_view key, const MirrorSnapshot& before,
                      const MirrorSnapshot& after);

}  // namespace holdfast::internal
