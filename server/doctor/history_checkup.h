// Finds limits on prefixes that do not protect the last 15 minutes of history (Limits L7).
#pragma once

#include "server/doctor/diagnosis.h"
#include "server/metrics/metrics.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

// Reports if all rates together are too high for this member's disk. The leader also reports each
// prefix whose limits leave its history unbounded.
void CheckHistoryLimits(const MemberContext& member, const MetricsRegistry& metrics,
                        Problems* problems);

}  // namespace holdfast::server
