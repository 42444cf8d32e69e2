// Rollout S3: stores a write as the waiting proposal of its prefix. Part of ApplyCommand; the
// errors are its.
#pragma once

#include "absl/status/statusor.h"
#include "holdfast/command.pb.h"
#include "holdfast/rollouts.pb.h"
#include "server/apply/apply_result.h"
#include "server/rights/rights.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// The response is that of the write, with the id of the rollout in its header.
// REQUIRES: JudgeStaging has made the command a proposal under `rule`.
absl::StatusOr<ApplyResult> ApplyProposal(const command::v1::Command& command, const Rights& rights,
                                          const v1::Rule& rule, storage::MvccStore::Writer& writer);

}  // namespace holdfast::server
