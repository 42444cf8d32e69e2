// Computes the RejectedRecords of a mirror, a client's in-memory copy of a prefix: the data that it
// has received but does not serve. Two readers need them so that they do not miss a revocation:
// Accounts, which adopts its mirror (replaces the checks against mass changes with its own `rule`),
// and the agent, which serves its mirrors to other programs. Each function takes its previous
// result as `last`, and the newest data received as `head`. At the start of a rejection, `last` is
// empty.
#pragma once

#include "client/mirror/approval_tracker.h"
#include "client/mirror/approved_changes.h"
#include "client/mirror/rejected_records.h"
#include "client/mirror/version.h"

namespace holdfast::internal {

// Returns the head's records, and adds to `intended` the served keys that may have been revoked in
// the step from `last` to `head`:
// - If the step had several revisions and `events` lacks them, as after a full sync, these are all
//   keys that differ. Any of them may have been revoked before the bad change removed it.
// - If the step would have passed `rule` by itself, they are the keys that it has changed.
// - Otherwise they are the keys of each of its revisions that has only one event, or that would
//   have passed `rule` by itself.
RejectedRecords RejectedRecordsForAdopter(const RejectedRecords& last, const Version& head,
                                          const Version& served, const Guard& rule,
                                          const ApprovalTracker& events);
// Returns the head's records. If the first rejected revision has deleted several keys of `served`,
// the version that readers see, `mass_deletion` lists them until they are written again.
RejectedRecords RejectedRecordsForAgent(const RejectedRecords& last, const Version& head,
                                        const Version& served);

}  // namespace holdfast::internal
