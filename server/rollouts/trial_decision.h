// Decides the next action for a staged change on trial, that is, one that chosen mirrors serve
// before it is committed: wait, add mirrors, commit or halt (Rollout S4, G1 to G4, and G6 to G8). A
// mirror is a client's local copy of the keys under a prefix. This code is pure.
#pragma once

#include "server/rollouts/controller.h"

namespace holdfast::server {

// Decide (controller.h) calls this in each round of the trial. REQUIRES: the censuses of `round`
// (the mirrors' reports to each member) have been merged into `memory` with MergeCensuses.
RolloutDecision DecideTrial(const v1::Rollout& rollout, const ControllerRound& round,
                            const ControllerMemory& memory);

}  // namespace holdfast::server
