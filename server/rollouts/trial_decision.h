// Decides the next action for a staged change on trial, that is, one that chosen mirrors serve
// before it is committed: wait, add mirrors, commit or halt (Rollout S4, D1 to D4, and D6 to D8). A
// mirror is a client's local copy of the keys under a prefix. This code is pure.
#pragma once

#include "server/rollouts/controller.h"

namespace holdfast::server {

// Decide (controller.h) calls this in each round of the trial, and its caller carries out the
// result. `round` has the time and this round's reports, and `memory` has what the leader has
// learned about the rollout so far. REQUIRES: the censuses of `round` (the mirrors' reports to each
// member) have been merged into `memory` with MergeCensuses (fleet_status.h).
RolloutDecision DecideTrial(const v1::Rollout& rollout, const ControllerRound& round,
                            const ControllerMemory& memory);

}  // namespace holdfast::server
