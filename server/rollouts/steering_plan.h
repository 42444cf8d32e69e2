// Describes what an operator's order will do to a rollout, for `holdfastctl` and the web UI
// (Rollout S16). These are pure functions.
#pragma once

#include <span>

#include "absl/functional/function_ref.h"
#include "holdfast/rollouts.pb.h"
#include "server/rollouts/controller.h"
#include "server/rollouts/rollout_cache.h"
#include "server/rollouts/rules.h"

namespace holdfast::server {

// Returns the record of a rollout on trial after the order NEXT.
v1::Rollout WithStepEnded(v1::Rollout rollout, std::span<const RolloutStep> steps);

// Returns the effect and the warnings of `action`, which must be valid for `target`, a rollout of
// `staged`. It calls `current_round` if they depend on what the mirrors report.
v1::SteerPlan DescribeOrder(const StagedPrefix& staged, const v1::Rollout& target,
                            v1::SteerRequest::Action action,
                            absl::FunctionRef<ControllerRound()> current_round);

}  // namespace holdfast::server
