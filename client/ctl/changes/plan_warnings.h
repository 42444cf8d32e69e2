// Warns about a rollback or an undo that is probably not what the operator meant.
#pragma once

#include <string>

#include "client/ctl/changes/changes_command.h"
#include "client/ctl/changes/changes_remote.h"

namespace holdfast::ctl {

// Returns the warnings as lines for standard error, or "". `plan` is the response to the dry run.
std::string RevertPlanWarnings(const v1::RestoreResponse& plan, const ChangesArgs& args,
                               ChangesRemote* remote);
// Returns a warning if the history has no change under args.prefix, or for an undo, if its revision
// has none. Otherwise returns "".
std::string UnchangedPrefixWarning(const ChangesArgs& args, ChangesRemote* remote);

}  // namespace holdfast::ctl
