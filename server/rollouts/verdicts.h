// Judges a staged change for the whole fleet, both on trial and after the commit (Rollout D1 to
// D8). It counts the objections and the losses, and gives each service its row of verdict_table.h.
// This code is pure.
#pragma once

#include <string>
#include <vector>

#include "server/rollouts/fleet_status.h"
#include "server/rollouts/service_observer.h"
#include "server/rollouts/verdict_table.h"

namespace holdfast::server {

struct ServiceVerdict {
  std::string name;
  uint32_t kind = 0;  // As in the reports of its mirrors.
  VerdictRow row = VerdictRow::kCannotTry;
  // The reason for the verdict. While the rollout waits, it is what it waits for other than time.
  std::string why = {};
  std::string seen = {};  // The time served, the keys read and the failed starts.

  // The remaining fields are set only on trial, and ObservedService explains most of them.
  bool has_begun = false;
  bool blocks_others = false;
  absl::Duration time_left = absl::ZeroDuration();
  FleetStatus::Group candidates = {};  // If there are any, one of them has to be chosen.
  bool replaces_processes = false;     // So its youngest process is the one that will run longest.
  bool is_job = false;

  Verdict verdict() const { return VerdictOf(row); }
  bool blocks_commit() const { return verdict() == Verdict::kWait; }
};

struct FleetVerdict {
  std::vector<ServiceVerdict> services;
  std::string failure;  // Why the rollout has to stop, or empty.
  ChangeFault fault = ChangeFault::kNone;
  bool may_still_fail = false;    // It fails if silent mirrors stay silent, or a crash recurs.
  FleetStatus::Group losses;      // The mirrors that were lost while they had the change.
  FleetStatus::Group retired;     // Those that have served it until their usual end.
  std::vector<uint32_t> working;  // On trial, the services that work without the change.
  std::string warning;            // After the commit, names the failures that revert nothing.
  v1::RolloutProgress progress;
};

FleetVerdict JudgeFleet(
    const FleetStatus& fleet, const MirrorFilter& may_be_chosen = [](const auto&) { return true; });

// Joins one note for each service, and says how many are left out if there are too many.
std::string JoinServiceNotes(std::vector<std::string> notes);

}  // namespace holdfast::server
