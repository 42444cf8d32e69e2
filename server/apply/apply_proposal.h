// Stores a write to a staged prefix (one that has a rollout rule) as that prefix's waiting
// proposal, instead of executing it. This is not a Raft proposal. A staged rollout later tries the
// proposal on some mirrors (clients' local copies of the prefix) and commits it (Rollout S3). This
// runs on the apply thread as part of ApplyCommand. As there, a failed StatusOr stops the node, and
// an error for the client is returned in ApplyResult::status.
#pragma once

#include "absl/status/statusor.h"
#include "holdfast/command.pb.h"
#include "holdfast/rollouts.pb.h"
#include "server/apply/apply_result.h"
#include "server/apply/prefix_counts.h"
#include "server/apply/schema_check.h"
#include "server/rights/caller_permissions.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// Returns the response that the write would have had, with the rollout's id in its header. A write
// that names no key to change, such as a deletion of an empty range, stores nothing and gets no id.
// A write is either an explicit proposal, or an ordinary write that the rule turns into one. If a
// proposal is already waiting, ordinary writes by one user are merged into it, provided that
// it too was made by that user's ordinary writes. Otherwise the new proposal replaces it if it
// covers all of its keys, and fails with FailedPrecondition if not. A proposal from before a
// restore or a forced recovery is always replaced. One that is too large fails with
// ResourceExhausted. Unless `counts` is null, the limits of prefixes apply as to the write itself,
// and so do the schemas unless `schemas` is null.
// REQUIRES: the caller has checked the user's permissions; `permissions` only supplies the name.
// CheckStaging (apply_staging.h) has decided that the command is a proposal under `rule`.
absl::StatusOr<ApplyResult> ApplyProposal(const command::v1::Command& command,
                                          const CallerPermissions& permissions,
                                          const v1::Rule& rule, const PrefixCounts* counts,
                                          SchemaCheck* schemas, storage::MvccStore::Writer& writer);

}  // namespace holdfast::server
