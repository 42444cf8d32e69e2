// Warns of a rollback or an undo that is probably not what the operator meant.
#pragma once

#include <string>

#include "client/ctl/changes/changes_command.h"
#include "client/ctl/changes/changes_remote.h"

namespace holdfast::ctl {

// Lines for standard error, or nothing. `plan` is the response to the dry run.
std::string WarningsOf(const v1::RestoreResponse& plan, const ChangesArgs& args,
                       ChangesRemote* remote);
// The same if the history has no change to PREFIX, or none in the revision to undo.
std::string WarningOfPrefix(const ChangesArgs& args, ChangesRemote* remote);

}  // namespace holdfast::ctl
