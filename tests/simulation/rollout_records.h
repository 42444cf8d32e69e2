// The rollouts of a store, as any client can read them from its keys (Rollout R1).
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "tests/simulation/observations.h"

namespace holdfast::simulation {

struct RolloutRecord {
  enum class End { kNone, kCommitted, kHalted, kReverted, kDropped };

  int64_t id = 0;
  Wishes changes;
  Moment proposed_at;
  Moment ended_at = kNever;
  End end = End::kNone;
  std::string outcome;
  int64_t committed_revision = 0;
  int64_t reverted_revision = 0;
};

std::map<int64_t, RolloutRecord> RolloutsIn(const Timeline& timeline);

}  // namespace holdfast::simulation
