// Rollout S1, S2 and S11: what the rules of staged prefixes make of a write. Part of ApplyCommand,
// and only from kStagedRollouts.level on.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "holdfast/command.pb.h"
#include "server/apply/staging_records.h"
#include "server/rights/rights.h"

namespace holdfast::server {

struct StagingVerdict {
  // Not null: the write is stored as a proposal under this rule, instead of being executed.
  const v1::Rule* proposal_under = nullptr;
  bool changes_rules = false;
  bool changes_records = false;  // rules or rollouts
  std::string note = {};         // an encoded Note, to be added to that of the command
};

// Of a put, a delete or a transaction. An error is the refusal.
absl::StatusOr<StagingVerdict> JudgeStaging(const command::v1::Command& command,
                                            const Rights& rights, const RuleTable& rules);

// The keys that a put, a delete or any branch of a transaction could write.
void ForEachWrite(const command::v1::Command& command,
                  absl::FunctionRef<void(const storage::KeySpan&)> visit);
// Empty unless the command is a push.
const std::string& PushReason(const command::v1::Command& command);

// OK, or PermissionDenied with what to grant.
absl::Status MayPush(const Rights& rights);

}  // namespace holdfast::server
