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

// What the end of a rollout says about its change.
enum class Blame {
  kNone,
  kSuspected,  // It may have been an accident. The next trial of the change is allowed none.
  kFailed,     // The change is not tried again.
};

// Adds the change of `record` itself, and forgets the oldest one if there are too many. What it has
// in common with an earlier failure counts as failed by itself from then on.
void RememberFailure(const ChangeSet& changes, v1::Rollout* record, Blame blame = Blame::kFailed);

// The rollout whose change got this blame and is part of `changes`, or 0. A `record` that passes
// the guards is always tried.
int64_t FindFailure(const ChangeSet& changes, const v1::Rollout& record,
                    Blame blame = Blame::kFailed);

// Forgets the failures that have a change in common with `changes`, or all if there is none.
void ForgetFailuresOf(const ChangeSet& changes, v1::Rollout* record);

}  // namespace holdfast::server
