// The order in which a member gives up things when its disk gets full (docs/run/maintain.md#space).
#pragma once

#include <cstdint>

namespace holdfast::server {

// All sizes are in bytes.
struct SpaceUse {
  int64_t room = INT64_MAX;  // The free space beyond the reserve. Below 0, writes are rejected.
  int64_t margin = 0;        // How much may be written before a step has taken effect.
  // What could be freed, in the order in which it is given up.
  int64_t old_log = 0;
  int64_t dead_records = 0;
  int64_t old_history = 0;
  int64_t recent_history = 0;  // That of the last 15 minutes, and what a revert needs.
  // The quorum has space without this member, which must then leave the shared history alone.
  bool is_dispensable = false;
};

struct SpacePlan {
  bool trim_log = false;
  bool reclaim_dead_records = false;
  // The bytes to compact.
  int64_t old_history = 0;
  int64_t recent_history = 0;

  friend bool operator==(const SpacePlan&, const SpacePlan&) = default;
};

// Aims at a room of two margins. A step is taken only if all earlier ones together cannot reach
// that, however long they take. Recent history stays while they would leave one margin, and also if
// writes would still be rejected without it.
SpacePlan PlanSpace(const SpaceUse& use);

// Returns how many bytes a second may be written, given `room` and `margin`. The rate falls with
// the room, so that the steps above free the space of overwritten values before the room is used
// up. It has a floor, so that data which really grows meets the alarm within seconds.
double WriteRateFor(const SpaceUse& use);

}  // namespace holdfast::server
