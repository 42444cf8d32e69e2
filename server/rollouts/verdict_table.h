// The verdict on one service follows from what was observed of it (Rollout D7). A service is the
// processes of one program that mirror one prefix. service_observer.h makes the observations, and
// this code is pure.
//
// Facts that the tables rest on:
//   F1  the cluster cannot tell whether a change is good, and knows only what mirrors report;
//   F2  a crash looks the same whether the change, the code or the machine has caused it;
//   F3  a mirror that serves a key which its service never reads proves nothing;
//   F4  objections and losses are counted for the whole rollout, and none is discounted on trial.
// So a service passes only on evidence, fails only on reports, and is otherwise unknown. An unknown
// service does not stop a change, but the outcome names it.
//
// The rows are tried in order, so every input matches exactly one. "wait" is an unknown verdict
// that holds up the commit.
//
//   on trial                                                                             why
//   kBlamed       it has objected, or its losses help to exceed the limit    -> failed   F4
//   kComparing    short processes have ended, and none has shown yet that    -> wait     F2
//                 they last without the change
//   kFailsAnyway  its processes also fail without the change                 -> unknown  F2
//   kExitsEarly   too many have shut down long before their usual age        -> failed   the change
//                                                                            may make it give up
//   kJobEnding    a run has ended, and its exit code may still arrive        -> wait     F1
//   kAwaitsRun    it is a job, and no run has started with the change        -> wait     F3
//   kServed       it has served the step time or one run, and read a key     -> passed   evidence
//   kNotRead      the same, but it has read no changed key                   -> unknown  F3
//   kEndsTooSoon  its processes ran too briefly, and none has come since     -> unknown  F1
//   kSilent       a chosen mirror is silent, but not lost yet                -> wait     F4
//   kOnTrial      a chosen mirror has the change                             -> wait     evidence
//   kQuarantined  a chosen mirror rejects all data for a minute              -> wait     it returns
//   kReloading    a reload has failed, and that of the old files is running  -> wait     F2
//   kLastMachine  a reload has stopped it, and one working machine is left   -> failed   a second
//                                                                            try could stop that
//                                                                            too
//   kCandidate    another process can try the change, or soon will           -> wait     evidence
//   kBusy         its mirror is trying an earlier change of another prefix   -> wait     it returns
//   kRestarting   a process has ended, and its successor is due              -> wait     F2
//   kNoSurvivor   a process has ended with the change, and none has come     -> failed   no other
//                                                                            can clear the change
//   kCannotTry    none of the above                                          -> unknown  F1
//
//   after the commit
//   kBlamed       as above                                                   -> failed   F4
//   kNoSurvivor   none works, and one was lost to a reload or just after a   -> failed   as above
//                 commit whose trial was cut short
//   kNewcomer     it rejects the change or marks it bad, but has never had   -> unknown  F2
//                 the earlier data
//   kNeverWorked  it keeps crashing, and was not seen to work before         -> unknown  F2
//   kFailedStarts new processes have failed, as in a bad deployment          -> unknown  F2
//   kNotRunning   none of its processes is running and healthy               -> unknown  F1
//   kRuns         it has read the change, and keeps running                  -> passed   evidence
//   kNotRead      none of the above                                          -> unknown  F3
//
// Admitted limit: a passed service may still be harmed, in a way that it does not report. Do not
// add a row for such a case. A required check (required_checks.h) is the way to detect it.
#pragma once

namespace holdfast::server {

// Each field is the condition of the row with the similar name.
struct TrialObservations {
  bool is_blamed = false;
  bool lacks_comparison = false;
  bool fails_anyway = false;
  bool exits_early = false;
  bool job_is_ending = false;
  bool awaits_run = false;
  bool has_served = false;
  bool has_read = false;
  bool ends_too_soon = false;
  bool is_silent = false;
  bool is_on_trial = false;
  bool is_quarantined = false;
  bool is_reloading = false;
  bool has_one_machine_left = false;
  bool expects_candidate = false;
  bool is_busy = false;
  bool may_restart = false;
  bool has_lost_process = false;
};

struct WatchObservations {
  bool is_blamed = false;
  bool has_lost_process = false;
  bool fails_as_newcomer = false;
  bool never_worked = false;
  bool has_failed_starts = false;
  bool is_running = false;
  bool has_read = false;
};

enum class VerdictRow {
  kBlamed,
  kComparing,
  kFailsAnyway,
  kExitsEarly,
  kJobEnding,
  kAwaitsRun,
  kServed,
  kNotRead,
  kEndsTooSoon,
  kSilent,
  kOnTrial,
  kQuarantined,
  kReloading,
  kLastMachine,
  kCandidate,
  kBusy,
  kRestarting,
  kNoSurvivor,
  kCannotTry,
  kNewcomer,
  kNeverWorked,
  kFailedStarts,
  kNotRunning,
  kRuns,
};
VerdictRow RowFor(const TrialObservations& seen);
VerdictRow RowFor(const WatchObservations& seen);

enum class Verdict { kFailed, kWait, kUnknown, kPassed };
Verdict VerdictOf(VerdictRow row);

}  // namespace holdfast::server
