// Decides what a staged rollout does next, from the reports of the mirrors (clients' local copies
// of a prefix). A rollout first tries a change on more and more mirrors (the trial), then commits
// it, and then watches all mirrors for a while and reverts the change if they fail (Rollout S4 and
// D1 to D8).
//
// Decide is a pure function: it uses no clock, thread, randomness or I/O. Everything that it knows
// from earlier rounds is in the ControllerMemory that it is given. In a round, the leader collects
// a census (the latest reports of its mirrors) from each member and calls Decide. All times here
// are on the clock of ControllerRound::now.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "holdfast/rollouts.pb.h"
#include "server/apply/credential_prefixes.h"
#include "server/rollouts/failed_changes.h"

namespace holdfast::server {

// What one leader has learned about one rollout. A new leader begins with nothing.
struct ControllerMemory {
  struct Mirror {
    v1::Census::Mirror report;
    absl::Duration last_seen_at;
    uint64_t member = 0;  // The id of the member that received the report.
  };
  struct Member {
    // The member has responded without a break since then.
    absl::Duration since = absl::ZeroDuration();
    absl::Duration last_seen_at = -absl::InfiniteDuration();
  };
  std::map<uint64_t, Mirror> mirrors = {};             // By mirror id.
  std::map<uint64_t, Member> members = {};             // By member id.
  std::map<uint32_t, std::string> service_names = {};  // By the `kind` of their reports.
  // The prefixes that clients mirror with a fail-closed policy or as user accounts. A revert leaves
  // their keys alone.
  CredentialPrefixes credential_prefixes = {};
  // The time of the first round, or of the first round after this member was paused.
  absl::Duration since = absl::ZeroDuration();
  absl::Duration last_round = -absl::InfiniteDuration();
  // The rollout's state and step (a stage of the trial, counted from 0) in the last round, and the
  // time at which they last changed.
  v1::Rollout::State state = v1::Rollout::WAITING;
  int32_t step = 0;
  absl::Duration phase_since = absl::ZeroDuration();
  // The first round in which this step had chosen its mirrors.
  absl::Duration step_chosen_at = absl::InfiniteDuration();
  bool has_seen_choice = false;  // Otherwise the step may have chosen them much earlier.
  // When this step first waited for a run of each job, by service.
  std::map<uint32_t, absl::Duration> job_awaited_since = {};
};

// The inputs of one call of Decide.
struct ControllerRound {
  absl::Duration now;  // A monotonic time with any origin.
  // What mirrors have reported to each member that has responded, by member id.
  std::map<uint64_t, v1::Census> censuses = {};
  // Whether the next proposed change for the prefix is waiting, which shortens the watch after the
  // commit.
  bool proposal_waits = false;
};

struct RolloutDecision {
  enum class Action {
    kWait,
    kUpdate,  // Store `next`, which has another step, more mirrors or more credential prefixes.
    kCommit,
    kHalt,    // End the trial without committing the change.
    kRevert,  // Undo the committed change.
    kFinish,  // The watch time after the commit is over.
  };
  Action action = Action::kWait;
  v1::Rollout next = {};
  std::string why = {};                    // The reason for kHalt or kRevert, or else a caveat.
  ChangeFault fault = ChangeFault::kNone;  // For kHalt and kRevert.
  std::vector<uint32_t> working_services = {};  // For kCommit, as in v1::Rollout.
  std::string evidence = {};                    // For kCommit and kHalt, likewise.
  v1::RolloutProgress progress = {};  // The counts of mirrors and the time left, for operators.
};

// Adds `round` to `memory`, and returns the next action, which the caller carries out. Use one
// `memory` for all rounds of a rollout. REQUIRES: IsInProgress(rollout).
RolloutDecision Decide(const v1::Rollout& rollout, const ControllerRound& round,
                       ControllerMemory* memory);

// Returns the decision from a single round, for a member that is not the leader. The progress has
// no `left_ms` for a rollout that is being watched.
RolloutDecision DecideAtOnce(const v1::Rollout& rollout, const ControllerRound& round);

}  // namespace holdfast::server
