// What is refused whatever a validator says: a set that has lost too many keys at once, or has
// grown too much, or is larger than the process allows.
#pragma once

#include <functional>
#include <set>
#include <string>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "client/core/approval_tracker.h"
#include "client/core/snapshot_history.h"
#include "holdfast/policy.h"
#include "holdfast/snapshot.h"

namespace holdfast::internal {

// Always: too large. REQUIRES: both of one VersionStore's chain, `before` the older one.
absl::Status CheckSize(const Policy& policy, const MirrorSnapshot& after);
// Until somebody has looked: `before` counts with `excused` laid over it. What happens to the keys
// in `ignored` counts for nothing: an operator's own changes. What leads back to a set that was
// served lately, as of `now`, is a repair, and is let through. `other_history`: the store was
// replaced or rolled back in between. `store_is_empty`: `after` has nothing but an override.
absl::Status CheckChange(const Policy& policy, const MirrorSnapshot& before,
                         const MirrorSnapshot& after,
                         const std::set<std::string, std::less<>>& ignored,
                         const SnapshotHistory& held, absl::Duration now,
                         const ApprovedChanges& excused = {}, bool other_history = false,
                         bool store_is_empty = false);
// These judge the single changes of an update of one history, whose sum CheckChange has rejected.
// `baseline` is SnapshotHistory::GrowthBaseline.
//
// Returns the revision from which a mirror that received the logged events one at a time would be
// holding them back, or 0.
uint64_t FirstHeldRevision(const Policy& policy, const Version& served, const Version& head,
                           const SnapshotHistory::Keys& ignored, size_t baseline,
                           const ApprovalTracker& events);
// Judges the unknown changes before the logged events. Returns true if the records show that one of
// them has grown the prefix too much, or if together they have deleted too many keys.
bool GapHasLargeChange(const Policy& policy, const Version& served, const Version& head,
                       const SnapshotHistory::Keys& ignored, size_t baseline,
                       const ApprovalTracker& events);

// Policy::HoldIfDeletes cannot turn off the guard against a replaced store, which has this limit.
double DeletedShareMax(const Policy& policy);

}  // namespace holdfast::internal
