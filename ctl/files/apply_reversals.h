// Finds out whether `holdfastctl apply` would reverse an undo, a rollback or a push. That is so if
// one of those was the last to write a key, and the source has a value that the key had before. It
// knows only the history that has not been compacted.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "ctl/files/apply_plan.h"
#include "ctl/writes/changes_remote.h"

namespace holdfast::ctl {

// Returns a sentence about the first such key of the plan, or an empty string.
absl::StatusOr<std::string> FindReversal(const std::string& prefix, const ApplyPlan& plan,
                                         ChangesRemote& remote);

}  // namespace holdfast::ctl
