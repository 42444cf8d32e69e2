// Warns about a rollback or an undo that is probably not what the operator meant. A rollback
// returns a prefix to an earlier revision, and an undo reverts the changes of one revision.
//
// Both functions may block while they read the cluster's log of changes through `remote`, which
// must not be null. If that read fails, they omit the warning that depends on it. From `args`, the
// command's options, they use `prefix`, `one_key` (the prefix is one exact key) and `undo` (the
// revision to undo, or 0 for a rollback).
#pragma once

#include <string>

#include "client/ctl/changes/changes_command.h"
#include "client/ctl/changes/changes_remote.h"

namespace holdfast::ctl {

// Returns the warnings as lines for standard error, or "". `plan` is the response to the dry run.
std::string RevertPlanWarnings(const v1::RestoreResponse& plan, const ChangesArgs& args,
                               ChangesRemote* remote);
// Returns a warning if that log has no change under args.prefix, or for an undo, if its revision
// has none. Otherwise returns "".
std::string UnchangedPrefixWarning(const ChangesArgs& args, ChangesRemote* remote);

}  // namespace holdfast::ctl
