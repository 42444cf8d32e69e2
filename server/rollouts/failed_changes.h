// Remembers the changes that have failed under a staged prefix, so that they are not tried again
// (Rollout S13). Changes to a staged prefix are tried on some clients before they are committed.
// That trial, with its commit, is called a rollout. The digests of failed changes are kept in the
// prefix's rollout record (`record` below), and carried over from one rollout to the next. A
// ChangeSet maps each key of a change to its new value, or to nullopt for a deletion. Two changes
// overlap if both give a key the same value or both delete it. These are pure functions.
#pragma once

#include <cstddef>
#include <cstdint>

#include "absl/time/time.h"
#include "holdfast/rollouts.pb.h"
#include "server/apply/staging_records.h"

namespace holdfast::server {

// The most failures that one rollout record keeps.
inline constexpr int kFailedChangesMax = 16;
// A change with more keys is remembered only as a whole, so only an identical change matches it.
inline constexpr size_t kFailedKeysMax = 64;

// Whether a rollout's change is at fault for the way the rollout ended.
enum class ChangeFault {
  kNone,
  // The failure may have been an accident. The next trial of the change tolerates no accident.
  kSuspected,
  kFailed,  // The change is not tried again.
  kHalted,  // A person has halted it. It is tried again only if a proposer asks for it.
};

// Records `changes`, the change of `record` itself, as failed, and drops the oldest entry if there
// are too many. Does nothing if `changes` is empty or `fault` is kNone.
void RememberFailure(const ChangeSet& changes, v1::Rollout* record,
                     ChangeFault fault = ChangeFault::kFailed, int64_t now_ms = 0);

// Returns the id of an earlier rollout whose change was recorded with `fault` and is contained in
// `changes`, or 0 if there is none. Except for kHalted, returns 0 if `record` has `accept` set (its
// proposer has waived the clients' safety checks), because such a change is always tried.
int64_t FindFailure(const ChangeSet& changes, const v1::Rollout& record,
                    ChangeFault fault = ChangeFault::kFailed);

// Removes the failures that overlap `changes`, or if none overlaps, all but the halts.
void ForgetFailuresOf(const ChangeSet& changes, v1::Rollout* record);
// Removes the halts that overlap `changes`.
void ForgetHaltsOf(const ChangeSet& changes, v1::Rollout* record);

// Returns how much longer these keys get no trial, because their last changes have all done harm.
// That stops a generator whose output differs each time.
absl::Duration PauseAfterHarm(const ChangeSet& changes, const v1::Rollout& record, int64_t now_ms);
// Ends that series of failures. Call it when a change stays committed.
void ResetPauseAfterHarm(const ChangeSet& changes, v1::Rollout* record);

}  // namespace holdfast::server
