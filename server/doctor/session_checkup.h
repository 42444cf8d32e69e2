// Finds out who holds the write sessions when their table is nearly full, for diagnosis.h.
#pragma once

#include "server/doctor/diagnosis.h"
#include "server/metrics/metrics.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

// Adds at most one problem, of the kind `sessions`. All members have the same table, so call it on
// only one. It reads the table only if that is nearly full.
void CheckWriteSessions(const MemberContext& member, const MetricsRegistry& metrics,
                        Problems* problems);

}  // namespace holdfast::server
