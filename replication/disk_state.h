// What a Raft node knows about its own disk and those of the others (disk_pressure.h).
#pragma once

#include <cstdint>

namespace holdfast::raft {

// How much room a disk has. For a quorum, it is that of its fullest disk. The numbers are sent in
// reports.
enum class Room : uint8_t { kNoQuorum = 0, kNearlyNone = 1, kLittle = 2, kAmple = 3 };

// `others` is the room of the best quorum without the member. Members whose disks fill up together
// are not dispensable, so that they raise an alarm instead of pausing in turn.
constexpr bool IsDispensable(Room own, Room others) {
  return others == Room::kAmple || others > own;
}

struct DiskState {
  Room room = Room::kAmple;
  bool wants_pause = false;
  bool has_alarm = false;             // The member has raised an alarm for its disk.
  uint64_t entry_bytes = UINT64_MAX;  // How much a follower may take until the next update.
  // Once it has taken this much, it waits for the next update. Unlike `entry_bytes`, this never
  // keeps out the first entry.
  uint64_t paced_bytes = UINT64_MAX;

  friend bool operator==(const DiskState&, const DiskState&) = default;
};

}  // namespace holdfast::raft
