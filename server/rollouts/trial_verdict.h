// What happens next to a change that is being tried (Rollout S4, and the gates G1 to G4 and G6 to
// G8). Pure.
#pragma once

#include "server/rollouts/controller.h"

namespace holdfast::server {

// REQUIRES: the memory includes the round.
RolloutDecision JudgeTrial(const v1::Rollout& rollout, const ControllerRound& round,
                           const ControllerMemory& memory);

}  // namespace holdfast::server
