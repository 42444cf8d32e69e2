// Reconstructs the staged rollouts in a recorded history of the cluster's keys, for the
// simulation's checkers, from the reserved keys that any client can read (Rollout R1). A rollout
// gives a proposed change to a growing number of clients before it commits the change for all.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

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
  DesiredValues changes;      // The proposed values by key. An absent value is a deletion.
  DesiredValues differences;  // Those that it still had to change when it ended.
  // These are the times at which a client first saw the proposal and its end.
  Moment proposed_at;
  Moment ended_at = kNever;
  Moment started_at = kNever;  // When it stopped waiting, and its trial began.
  Moment committed_at = kNever;
  End end = End::kNone;
  std::string outcome;  // The cluster's own description of the outcome.
  int64_t committed_revision = 0;
  int64_t reverted_revision = 0;
  int64_t ended_revision = 0;

  // The remaining fields are copied from the stored record.
  uint64_t incarnation = 0;
  bool accept = false;
  bool hurried = false;
  bool is_suspected = false;
  std::vector<std::string> steps;  // As the rule spells them.
  absl::Duration step_time;
  absl::Duration give_up_time;
  struct Choice {
    uint64_t mirror = 0;
    Moment at;
  };
  std::vector<Choice> chosen;
  // For each step without a label that has added mirrors, the index of its first in `chosen`.
  std::map<size_t, size_t> first_of_step;

  // Returns NAME=VALUE, or an empty string.
  std::string LabelOfStep(size_t step) const {
    const size_t colon = steps[step].find(':');
    return colon == std::string::npos ? "" : steps[step].substr(0, colon);
  }
  bool WasStopped() const { return end == End::kHalted || end == End::kReverted; }
};

// Returns all rollouts in the timeline, by id.
std::map<int64_t, RolloutRecord> RolloutsIn(const Timeline& timeline);

// Returns whether a later proposal cancels this one, by asking that one of its keys keep its
// current value.
bool IsCancelledByLaterProposal(const RolloutRecord& rollout,
                                const std::map<int64_t, RolloutRecord>& all,
                                const Timeline& timeline);

}  // namespace holdfast::simulation
