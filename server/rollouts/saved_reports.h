// Keeps the reports of the mirrors at risk in a rollout's record, because members forget check-ins
// when they restart, and a lost mirror sends no further one (Rollout D10). This code is pure.
#pragma once

#include "server/rollouts/fleet_status.h"

namespace holdfast::server {

// Bounds the size of the record. A trial of 3,000 mirrors is halted by this many losses.
inline constexpr int kSavedReportsMax = 32;

// Replaces the reports in `record` with those of `losses`, and of the chosen mirrors that have yet
// to serve the step time.
void SaveReports(const FleetStatus& fleet, const FleetStatus::Group& losses, v1::Rollout* record);

// Returns whether the record lists a mirror that has ended in order. It has to be written again,
// or else a later leader would take that mirror for lost.
bool HasOutdatedReport(const FleetStatus& fleet);

// Adds to `memory` what only the record still knows. Call it after MergeCensuses.
void RestoreReports(const v1::Rollout& record, absl::Duration now, ControllerMemory* memory);

}  // namespace holdfast::server
