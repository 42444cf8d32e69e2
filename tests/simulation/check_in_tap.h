// Decodes the check-ins of mirrors, and the members' responses, from the bytes that the simulated
// network carries. The checkers of rollouts use them instead of anything that a member remembers.
#pragma once

#include <deque>
#include <optional>

#include "holdfast/rollouts.pb.h"
#include "tests/simulation/kernel/kernel.h"

namespace holdfast::simulation {

struct ObservedCheckIn {
  Moment at;  // When a member read the request.
  v1::CheckInRequest request = {};
  std::optional<v1::CheckInResponse> response = {};  // Absent unless the member has sent one.
};

// Call it before the first member starts.
void TapCheckIns();
// Returns the check-ins of the run, oldest first.
const std::deque<ObservedCheckIn>& TappedCheckIns();

}  // namespace holdfast::simulation
