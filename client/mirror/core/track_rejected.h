// Computes the RejectedRecords of a mirror: the data that it has received but does not serve. Two
// readers need them so that they do not miss a revocation: Accounts, which adopts its mirror with a
// guard of its own, and the agent. Each function takes its previous result as `last`, and the
// newest data received as `head`.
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
