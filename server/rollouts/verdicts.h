// Judges a staged change for each service, both on trial and after the commit (Rollout D1 to D8). A
// service is the processes of one program that mirror one prefix. This code is pure.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "server/rollouts/fleet_status.h"

namespace holdfast::server {

struct ServiceVerdict {
  enum class Result { kFailed, kUnknown, kPassed };

  std::string name;
  uint32_t kind = 0;  // As in the reports of its mirrors.
  Result result = Result::kUnknown;
  std::string why = {};

  // The remaining fields are set only on trial.
  bool has_begun = false;      // One of its mirrors was chosen.
  bool blocks_commit = false;  // Its trial is not over.
  bool blocks_others = false;  // It has yet to survive the first moments with the change.
  std::string waits_for = {};  // What it waits for, other than time.
  absl::Duration time_left = absl::ZeroDuration();
  FleetStatus::Group candidates = {};  // If there are any, one of them has to be chosen.
  bool replaces_processes = false;     // So its youngest process is the one that will run longest.
  bool is_job = false;                 // Its processes run for a few seconds at most.
  bool awaits_run = false;             // The next of them is to start with the change.
};

struct FleetVerdict {
  std::vector<ServiceVerdict> services;
  std::string failure;  // Why the rollout has to stop, or empty.
  ChangeFault fault = ChangeFault::kNone;
  bool may_still_fail = false;    // It fails if overdue mirrors stay silent, or a crash recurs.
  FleetStatus::Group losses;      // The mirrors that were lost while they had the change.
  FleetStatus::Group retired;     // Those that have served it until their usual end.
  std::vector<uint32_t> working;  // On trial, the services that work without the change.
  std::string warning;            // After the commit, names failures that lack a control.
  v1::RolloutProgress progress;
};

// `may_be_chosen` limits the candidates to those of the current step.
using MirrorFilter = std::function<bool(const FleetStatus::Mirror&)>;
FleetVerdict JudgeFleet(
    const FleetStatus& fleet, const MirrorFilter& may_be_chosen = [](const auto&) { return true; });

// Returns for how long at least one of these mirrors has served the change on trial.
absl::Duration TimeCovered(FleetStatus::Group mirrors,
                           uint32_t (v1::Census::Mirror::*milliseconds)()
                               const = &v1::Census::Mirror::served_ms);

}  // namespace holdfast::server
