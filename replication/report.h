// The status that members send each other twice a second, to measure round-trip times and to choose
// the best leader (docs/internals/placement.md). It is the only payload of a message of type
// kReport.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "absl/time/time.h"
#include "base/ids.h"
#include "replication/disk_state.h"

namespace holdfast::raft {

struct Report {
  // The sender's sequence number of this report.
  uint64_t number = 0;
  // The number of the newest report that the sender has received from the recipient (0 if none),
  // and how long ago it received that report.
  uint64_t echo = 0;
  absl::Duration echo_held;

  // The sender's log flush time, the time that a write would take if it were the leader, its leader
  // priority and its applied index.
  absl::Duration flush;
  absl::Duration cost = absl::InfiniteDuration();
  uint64_t priority = 0;
  Index applied;

  // The newest automatic leadership transfer that the sender knows of: its number (0 if none), its
  // age, and the pause that follows it.
  uint64_t move_number = 0;
  absl::Duration move_age;
  absl::Duration move_pause;

  // See disk_pressure.h.
  Room room = Room::kAmple;
  bool is_paused = false;
  bool has_disk_alarm = false;
  bool leads = true;  // If not, the next field means nothing.
  Room room_without_recipient = Room::kNoQuorum;

  // Durations are rounded down to microseconds.
  std::string Encode() const;
  // Returns nullopt if `bytes` is too short. Extra bytes are ignored, so that a later release can
  // add fields.
  static std::optional<Report> Decode(std::string_view bytes);
};

}  // namespace holdfast::raft
