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

// Returns the head's records. If the step from `last` to `head` would have passed `rule` by itself,
// the keys that it has changed or deleted are added to `intended`, up to
// RejectedRecords::kIntendedKeysMax (4096). Those changes are assumed not to be part of the bad
// one. If the step fails and had several revisions, the same applies to its small `events`.
RejectedRecords RejectedRecordsForAdopter(const RejectedRecords& last, const Version& head,
                                          const Version& served, const Guard& rule,
                                          const ApprovalTracker& events);
// Returns the head's records. If the first rejected revision has deleted several keys of `served`,
// the version that readers see, `mass_deletion` lists them until they are written again.
RejectedRecords RejectedRecordsForAgent(const RejectedRecords& last, const Version& head,
                                        const Version& served);

}  // namespace holdfast::internal
