// The drills themselves: see registry.cc and docs/internals/drills.md.
#pragma once

#include "absl/status/status.h"
#include "bench/drills/drill_run.h"

namespace holdfast::bench {

absl::Status LeaderKilled(DrillRun& run);
absl::Status QuorumLost(DrillRun& run);
absl::Status AllGone(DrillRun& run);
absl::Status ColdStart(DrillRun& run);
absl::Status Reboot(DrillRun& run);
absl::Status DeposedLeader(DrillRun& run);
absl::Status Paused(DrillRun& run);
absl::Status BadConfig(DrillRun& run);
absl::Status Revoked(DrillRun& run);
absl::Status Herd(DrillRun& run);
absl::Status HalfOpen(DrillRun& run);
absl::Status AlwaysUnavailable(DrillRun& run);
absl::Status Restore(DrillRun& run);
absl::Status DiskDamage(DrillRun& run);
absl::Status Fork(DrillRun& run);
absl::Status LoginsWithoutQuorum(DrillRun& run);
absl::Status LoginsAfterRestart(DrillRun& run);
absl::Status PermissionsTooOld(DrillRun& run);
absl::Status DenyUsers(DrillRun& run);
absl::Status ClocksApart(DrillRun& run);
absl::Status CanSetClocks();
absl::Status PeopleAfterRestart(DrillRun& run);
absl::Status HasLoginService();
absl::Status Repair(DrillRun& run);
absl::Status StagedRollout(DrillRun& run);
absl::Status FloodedPrefix(DrillRun& run);
absl::Status June12(DrillRun& run);
absl::Status November18(DrillRun& run);

// The demo plays this drill without linking the others.
inline constexpr DrillEntry kJune12Drill = {
    0, "june-12", "12 June 2025: the store is down for 2 h 36 min", June12};

}  // namespace holdfast::bench
