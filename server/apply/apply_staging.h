// Enforces the rules of staged prefixes on writes. Changes to a staged prefix are tried on some
// clients before they are committed. A write to such a prefix is rejected, is stored as a proposal
// for a staged rollout, or is a push: an emergency write that takes effect at once (Rollout S1, S2
// and S11). This is part of ApplyCommand.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "holdfast/command.pb.h"
#include "server/apply/staging_records.h"
#include "server/rights/caller_permissions.h"

namespace holdfast::server {

struct StagingDecision {
  // If not null, the write is stored as a proposal under this rule instead of being executed. It
  // points into the RuleTable that CheckStaging was given.
  const v1::Rule* proposal_under = nullptr;
  // Whether the write changes a rule, so that the RuleTable must be read again afterwards.
  bool changes_rules = false;
  bool changes_records = false;  // Whether it changes a rule or a rollout.
  std::string metadata = {};     // Encoded revision metadata (a Note) to add to the command's own.
};

// Decides how to handle a put, a delete or a transaction. An error means that the write is
// rejected. `permissions` are those of the writer, and are checked only for a push.
// `has_other_rules` says whether there are limits or schemas.
absl::StatusOr<StagingDecision> CheckStaging(const command::v1::Command& command,
                                             const CallerPermissions& permissions,
                                             const RuleTable& rules, bool has_other_rules);

// Visits the keys that a put, a delete or any branch of a transaction could write.
void ForEachWrite(const command::v1::Command& command,
                  absl::FunctionRef<void(const storage::KeySpan&)> visit);
// Returns the reason given for a push, or an empty string if the command is not a push.
const std::string& PushReason(const command::v1::Command& command);
// Returns whether the writer has asked for the command to pass guards.
bool IsAccepted(const command::v1::Command& command);
// Gives the note of a push its kind, so that mirrors recognize a push under any prefix. Call it
// before the command is proposed.
void MarkIfPush(command::v1::Command* command);

// Returns OK if the caller may push. Otherwise the PermissionDenied error names the permission to
// grant.
absl::Status MayPush(const CallerPermissions& permissions);

}  // namespace holdfast::server
