// Reconstructs the staged rollouts in a recorded history of the cluster's keys, for the
// simulation's checkers, from the reserved keys that any client can read (Rollout R1). A rollout
// gives a proposed change to a growing number of clients before it commits the change for all.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "tests/simulation/observations.h"

namespace holdfast::simulation {

// One proposed change and the outcome of its rollout. A revision is 0 if the change was not
// committed or not reverted.
struct RolloutRecord {
  // kNone means that it has not ended. kDropped means that it changed nothing, or that it was
  // replaced or deleted before a commit.
  enum class End { kNone, kCommitted, kHalted, kReverted, kDropped };

  int64_t id = 0;
  std::string prefix;
  DesiredValues changes;  // The proposed values by key. An absent value is a deletion.
  // These are the times at which a client first saw the proposal and its end.
  Moment proposed_at;
  Moment ended_at = kNever;
  Moment started_at = kNever;  // When it stopped waiting, and its trial began.
  End end = End::kNone;
  std::string outcome;  // The cluster's own description of the outcome.
  int64_t committed_revision = 0;
  int64_t reverted_revision = 0;
  int64_t ended_revision = 0;

  bool WasStopped() const { return end == End::kHalted || end == End::kReverted; }
};

// Counts a rollout as judged or excused, by the check of its outcome (G9 or G10). Returns `check`.
Case CountRollout(const Case& check);

// Returns all rollouts in the timeline, by id.
std::map<int64_t, RolloutRecord> RolloutsIn(const Timeline& timeline);

}  // namespace holdfast::simulation
