// Computes the RejectedRecords of a mirror, a client's in-memory copy of a prefix: the data that it
// has received but does not serve. Two readers need them so that they do not miss a revocation:
// Accounts, which adopts its mirror (replaces the checks against mass changes with its own `rule`),
// and the agent, which serves its mirrors to other programs. Each function takes its previous
// result as `last`, and the newest data received as `head`. At the start of a rejection, `last` is
// empty.
#pragma once

#include "client/mirror/approved_changes.h"
#include "client/mirror/rejected_records.h"
#include "client/mirror/version.h"

namespace holdfast::internal {

// Records the keys that have changed in a step that would have passed `rule` by itself.
RejectedRecords RejectedRecordsForAdopter(const RejectedRecords& last, const Version& head,
                                          const Guard& rule);
// Records the keys that the first rejected revision has deleted, until they are written again.
RejectedRecords RejectedRecordsForAgent(const RejectedRecords& last, const Version& head,
                                        const Version& served);

}  // namespace holdfast::internal
