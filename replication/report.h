// What members tell each other twice a second, to measure distances and to place the leader
// (docs/internals/placement.md). It is the only payload of a message of type kReport.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "absl/time/time.h"
#include "base/ids.h"

namespace holdfast::raft {

struct Report {
  uint64_t number = 0;
  // The newest report that the sender has from the receiver (0: none), and how long it has had it.
  uint64_t echo = 0;
  absl::Duration echo_held;

  absl::Duration flush;
  absl::Duration cost = absl::InfiniteDuration();
  uint64_t priority = 0;
  Index applied;

  // The newest automatic move of the leader that the sender knows of. Number 0: none.
  uint64_t move_number = 0;
  absl::Duration move_age;
  absl::Duration move_pause;

  // Durations are rounded down to microseconds.
  std::string Encode() const;
  // nullopt: too short. Further bytes are skipped, so that a later release can add fields.
  static std::optional<Report> Decode(std::string_view bytes);
};

}  // namespace holdfast::raft
