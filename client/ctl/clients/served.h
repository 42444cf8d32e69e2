// Tells a writer what the connected mirrors do with its write. All output goes to io.err.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "client/ctl/commands.h"

namespace holdfast::ctl {

// Warns of mirrors that hold back `writes`, which were committed as `revision` and have deleted
// `deleted` keys, and of mirrors that hold a deleted key as a live value. Only with --wait-served
// can the result be kNotServed instead of kOk.
ExitCode TellOfMirrors(const Common& common, const std::vector<Op>& writes, uint64_t revision,
                       int64_t deleted, Io io);
// The same for a write that has become a rollout, and is not committed.
ExitCode TellOfUncommitted(const Common& common, Io io);

// Returns true if `prefix` has connected mirrors, and all of them are known to have no guards.
// `revision` is a recent one.
bool HasOnlyUnguardedMirrors(const Common& common, const std::string& prefix, uint64_t revision);

}  // namespace holdfast::ctl
