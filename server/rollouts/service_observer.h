// Sums up the reports of one service's mirrors as the observations that verdict_table.h judges
// (Rollout D3 to D9). This code is pure.
#pragma once

#include <cstdint>
#include <functional>
#include <map>

#include "server/rollouts/fleet_status.h"
#include "server/rollouts/verdict_table.h"

namespace holdfast::server {

struct ObservedService {
  using Group = FleetStatus::Group;

  // Only that of the rollout's state is filled in. `is_blamed` depends on all services, so it is
  // left to the caller.
  TrialObservations on_trial;
  WatchObservations in_watch;
  std::map<VerdictRow, Group> examples;  // For some rows, the mirrors that their text names.

  absl::Duration served;  // For how long at least one mirror has served the change on trial.
  Group witnesses;        // The mirrors that count for that time.
  int64_t failed_starts = 0;

  // These are set on trial.
  Group exits;       // The orderly exits that are unusual for the service.
  Group retired;     // The chosen mirrors that have reached their usual end.
  Group candidates;  // The mirrors that could be chosen next.
  absl::Duration time_left;
  bool has_begun = false;      // One of its mirrors was chosen.
  bool blocks_others = false;  // It has yet to survive the first moments with the change.
  bool is_job = false;         // Its processes run for a few seconds at most.
  bool works = false;          // It would have a control if the change were committed now.

  // These are set after the commit.
  bool has_control = true;         // It is known to work without the change, so its failures count.
  bool awaits_second_try = false;  // Only that can show whether a crash was an accident.
  Group losses;
  Group overdue;
  Group crashes;  // One restarted process for each crash.
};

// `may_be_chosen` limits the candidates to those of the current step.
using MirrorFilter = std::function<bool(const FleetStatus::Mirror&)>;
ObservedService ObserveService(const FleetStatus& fleet, uint32_t kind,
                               const MirrorFilter& may_be_chosen);

// Returns for how long at least one of these mirrors has served the change on trial.
absl::Duration TimeCovered(FleetStatus::Group mirrors,
                           uint32_t (v1::Census::Mirror::*milliseconds)()
                               const = &v1::Census::Mirror::served_ms);

}  // namespace holdfast::server
