#include "server/rollouts/verdict_table.h"

namespace holdfast::server {

VerdictRow RowFor(const TrialObservations& seen) {
  using enum VerdictRow;
  if (seen.is_blamed) return kBlamed;
  if (seen.lacks_comparison) return kComparing;
  if (seen.fails_anyway) return kFailsAnyway;
  if (seen.exits_early) return kExitsEarly;
  if (seen.job_is_ending) return kJobEnding;
  if (seen.awaits_run) return kAwaitsRun;
  if (seen.has_served) return seen.has_read ? kServed : kNotRead;
  if (seen.ends_too_soon) return kEndsTooSoon;
  if (seen.is_silent) return kSilent;
  if (seen.is_on_trial) return kOnTrial;
  if (seen.is_quarantined) return kQuarantined;
  if (seen.is_reloading) return kReloading;
  if (seen.has_one_machine_left) return kLastMachine;
  if (seen.expects_candidate) return kCandidate;
  if (seen.is_busy) return kBusy;
  if (seen.may_restart) return kRestarting;
  return seen.has_lost_process ? kNoSurvivor : kCannotTry;
}

VerdictRow RowFor(const WatchObservations& seen) {
  using enum VerdictRow;
  if (seen.is_blamed) return kBlamed;
  if (!seen.is_running && seen.has_lost_process) return kNoSurvivor;
  if (seen.fails_as_newcomer) return kNewcomer;
  if (seen.never_worked) return kNeverWorked;
  if (seen.has_failed_starts) return kFailedStarts;
  if (!seen.is_running) return kNotRunning;
  return seen.has_read ? kRuns : kNotRead;
}

Verdict VerdictOf(VerdictRow row) {
  using enum VerdictRow;
  switch (row) {
    case kBlamed:
    case kExitsEarly:
    case kLastMachine:
    case kNoSurvivor:
      return Verdict::kFailed;
    case kComparing:
    case kJobEnding:
    case kAwaitsRun:
    case kSilent:
    case kOnTrial:
    case kQuarantined:
    case kReloading:
    case kCandidate:
    case kBusy:
    case kRestarting:
      return Verdict::kWait;
    case kServed:
    case kRuns:
      return Verdict::kPassed;
    case kFailsAnyway:
    case kNotRead:
    case kEndsTooSoon:
    case kCannotTry:
    case kNewcomer:
    case kNeverWorked:
    case kFailedStarts:
    case kNotRunning:
      break;
  }
  return Verdict::kUnknown;
}

}  // namespace holdfast::server
