// The changes that have failed under a prefix, which its rollout record carries along so that they
// are not tried again (Rollout S13). Pure.
#pragma once

#include <cstddef>
#include <cstdint>

#include "holdfast/rollouts.pb.h"
#include "server/apply/staging_records.h"

namespace holdfast::server {

inline constexpr int kFailedChangesMax = 16;
// A change with more keys is remembered only as a whole.
inline constexpr size_t kFailedKeysMax = 64;

// Adds the change of `record` itself, and forgets the oldest one if there are too many. What it has
// in common with an earlier failure counts as failed by itself from then on.
void RememberFailure(const ChangeSet& changes, v1::Rollout* record);

// The rollout whose failed change is part of `changes`, or 0. If `record` passes the guards, only
// failures that did so too count.
int64_t FindFailure(const ChangeSet& changes, const v1::Rollout& record);

// Forgets the failures that have a change in common with `changes`, or all if there is none.
void ForgetFailuresOf(const ChangeSet& changes, v1::Rollout* record);

}  // namespace holdfast::server
