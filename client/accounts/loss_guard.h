// Accounts U4: a set in which too many users, or API keys, are gone or damaged at once is held
// back.
#pragma once

#include <string_view>

#include "absl/status/status.h"
#include "holdfast/snapshot.h"

namespace holdfast::internal {

// `share`: Policy::HoldIfDeletes. Costs what has changed, not what there is.
// REQUIRES: both are of one mirror, `before` the older one.
absl::Status CheckAccountLosses(std::string_view prefix, double share, const MirrorSnapshot& before,
                                const MirrorSnapshot& after);

}  // namespace holdfast::internal
