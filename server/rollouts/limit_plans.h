// Validates a change of a prefix's limits, and builds its transaction (Limits L1). These are pure
// functions.
#pragma once

#include <cstdint>

#include "absl/status/statusor.h"
#include "server/apply/limit_rules.h"
#include "server/rollouts/plans.h"

namespace holdfast::server {

inline constexpr int64_t kWritesPerSecondMax = 10'000'000;

// Returns InvalidArgument for an invalid request, NotFound if there
// is nothing to remove, and ResourceExhausted beyond kLimitedPrefixesMax.
absl::StatusOr<RolloutPlan> PlanSetLimits(const LimitRules& rules,
                                          const v1::SetLimitsRequest& request);

}  // namespace holdfast::server
