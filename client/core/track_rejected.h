// Computes the RejectedRecords of a mirror, a client's in-memory copy of a prefix: the data that it
// has received but does not serve. Two readers need them so that they do not miss a revocation:
// Accounts, which adopts its mirror (turns off the checks against mass changes), and the agent,
// which serves its mirrors to other programs. Each function takes its previous result as `last`,
// and the newest data received as `head`. At the start of a rejection, `last` is empty.
#pragma once

#include "client/core/rejected_records.h"
#include "client/core/version.h"

namespace holdfast::internal {

// Returns the head's records. If they are of a replaced store, it adds to `intended` the served
// keys that have changed there since `last`. REQUIRES: last.records is empty, or of the head's
// history.
RejectedRecords RejectedRecordsForAdopter(const RejectedRecords& last, const Version& head,
                                          const Version& served);
// Returns the head's records. If the first rejected revision has deleted several keys of `served`,
// the version that readers see, `mass_deletion` lists them until they are written again.
RejectedRecords RejectedRecordsForAgent(const RejectedRecords& last, const Version& head,
                                        const Version& served);

}  // namespace holdfast::internal
