// Accounts for every chosen mirror in a rollout's record, because members forget check-ins when
// they restart, and a lost mirror sends no further one (Rollout D10). A chosen mirror is either
// released, or heard, or lost. This code is pure.
#pragma once

#include "server/rollouts/fleet_status.h"

namespace holdfast::server {

// Stores in `record` the service of each chosen mirror, and which of them are released: those that
// have said farewell, or have ended without the change.
void RecordChosenMirrors(const FleetStatus& fleet, v1::Rollout* record);

// Returns whether a chosen mirror is neither released nor known to this leader.
bool HasUnheardMirror(const v1::Rollout& record, const ControllerMemory& memory);

// Adds each such mirror to `memory` as a silent one, once this leader has waited for it for
// kUnheardLostAfter. Call it after MergeCensuses.
void GiveUpOnUnheardMirrors(const v1::Rollout& record, absl::Duration now,
                            ControllerMemory* memory);

}  // namespace holdfast::server
