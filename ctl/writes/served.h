// Tells a writer what the connected mirrors do with its write, and which members have a change of
// permissions. All output goes to io.err.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "ctl/common/commands.h"
#include "ctl/output/shown_values.h"

namespace holdfast::ctl {

// A write that the store has.
struct StoredWrite {
  std::vector<Op> ops = {};
  uint64_t revision = 0;  // Its last revision, or a later one.
  // If it is not 0, only those keys of `ops` count that have changed from this revision on.
  uint64_t first_revision = 0;
  int64_t deleted = 0;  // The number of keys.
};

enum class OnRejection : uint8_t { kWarn, kFail };

// Waits up to three seconds for the verdict of every connected mirror of the keys, and warns of
// those that do not serve the write. With kFail, it returns kNotServed if a key of the write is the
// reason for a rejection. With --wait-served, it waits as that says, and returns kNotServed unless
// all of them serve it. `values` decides about the messages of services, which may quote a value.
ExitCode AwaitVerdicts(const Common& common, const StoredWrite& write, OnRejection on_rejection,
                       Values values, Io io);
// The same for a change of users, roles or revoked certificates, which the members enforce. Call it
// after a member has acknowledged the change. Only with --wait-served can it return kNotServed.
ExitCode AwaitMembers(const Common& common, Io io);

// Warns of mirrors that hold `write` back, and of mirrors that hold a deleted key as a live value.
// It waits only for the mirrors that are likely to object. Only with --wait-served can the result
// be kNotServed instead of kOk.
ExitCode TellOfMirrors(const Common& common, const StoredWrite& write, Io io);
// The same for a write that has become a rollout, and is not committed.
ExitCode TellOfUncommitted(const Common& common, Io io);

// Returns true if `prefix` has connected mirrors, and all of them are known to have no guards.
// `revision` is a recent one.
bool HasOnlyUnguardedMirrors(const Common& common, const std::string& prefix, uint64_t revision);

}  // namespace holdfast::ctl
