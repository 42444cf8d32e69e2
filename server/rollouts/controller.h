// Decides what a rollout does next (Rollout S4 and the gates G1 to G8).
//
// Decide is a pure function: it uses no clock, thread, randomness or I/O, and everything that it
// knows from earlier rounds is in the memory that it is given.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "absl/time/time.h"
#include "holdfast/rollouts.pb.h"
#include "server/apply/revocations.h"
#include "server/rollouts/failed_changes.h"

namespace holdfast::server {

// What one leader knows of one rollout. A new leader begins with an empty one.
struct ControllerMemory {
  struct Mirror {
    v1::Census::Mirror said;
    absl::Duration heard_at;
    uint64_t member = 0;  // that has heard it
  };
  struct Member {
    absl::Duration since = absl::ZeroDuration();  // It has responded without a break since then.
    absl::Duration heard_at = -absl::InfiniteDuration();
  };
  std::map<uint64_t, Mirror> mirrors = {};
  std::map<uint64_t, Member> members = {};
  Revocations revocations = {};
  // The first round, or the first after a pause of this member.
  absl::Duration since = absl::ZeroDuration();
  absl::Duration last_round = -absl::InfiniteDuration();
  // The state and the step of the last round, and since when they have been so.
  v1::Rollout::State state = v1::Rollout::WAITING;
  int32_t step = 0;
  absl::Duration phase_since = absl::ZeroDuration();
};

struct ControllerRound {
  absl::Duration now;                            // from any origin
  std::map<uint64_t, v1::Census> censuses = {};  // of the members that have responded
  bool proposal_waits = false;
};

struct RolloutDecision {
  enum class Action {
    kWait,
    kUpdate,  // Store `next`, which has another step, more mirrors or more credential prefixes.
    kCommit,
    kHalt,
    kRevert,
    kFinish,  // The watch is over.
  };
  Action action = Action::kWait;
  v1::Rollout next = {};
  std::string why = {};        // of kHalt and kRevert, and the caveat of kCommit
  Blame blame = Blame::kNone;  // of kHalt
  v1::RolloutProgress progress = {};
};

// REQUIRES: IsInProgress(rollout).
RolloutDecision Decide(const v1::Rollout& rollout, const ControllerRound& round,
                       ControllerMemory* memory);

// The counts of one round alone, for a member that does not lead. They lack `left_ms` of a watch.
v1::RolloutProgress ProgressOf(const v1::Rollout& rollout, const ControllerRound& round);

}  // namespace holdfast::server
