// Decides when the leader hands over to a voter that would be quicker, or that has a higher
// priority (Placement D1 to D5).
//
// It has no clock and no I/O: `now` is the time since any fixed instant. Threads: one.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>

#include "absl/time/time.h"
#include "base/ids.h"

namespace holdfast::raft {

struct PlacementOptions {
  uint64_t priority = 0;  // This member's. The highest is preferred.
  absl::Duration report_every = absl::Milliseconds(500);
  // Smaller differences of cost are no reason to move.
  absl::Duration margin = absl::Milliseconds(20);
  // How long a reason must last. It is twice as long as a slow sample is remembered.
  absl::Duration hold = absl::Seconds(10);
  absl::Duration first_pause = absl::Minutes(1);
  absl::Duration longest_pause = absl::Hours(1);
  // A peer is distant if its round trip is at least so long, and at least so many flushes.
  absl::Duration distant_from = absl::Milliseconds(5);
  int distant_flushes = 2;
};

// What operators can see of one member's placement.
struct PlacementStatus {
  // How long a write would take if this member led (Placement M3).
  absl::Duration cost = absl::InfiniteDuration();
  uint64_t moves = 0;   // How often it has handed leadership over by itself.
  bool pinned = false;  // It leads because an operator chose it.
  absl::Duration pause_left;
};

class Placement {
 public:
  struct Voter {
    NodeId id;
    absl::Duration cost;
    uint64_t priority = 0;
  };
  struct Move {
    uint64_t number = 0;  // 0: there has been none.
    absl::Duration at;
    absl::Duration pause;  // No other move follows for this long.
  };

  explicit Placement(const PlacementOptions& options) : options_(options) {}

  // Whom `leader` should hand over to, or 0. `others` are the voters that could take over now. Call
  // it regularly: a voter that is missing once has to qualify anew. The answer counts as a move.
  NodeId Decide(const Voter& leader, std::span<const Voter> others, absl::Duration now);
  // An operator has chosen this member, whose cost is `cost`, as the leader.
  void Pin(absl::Duration cost);
  // This member's leadership has ended or begun.
  void Reset();

  bool pinned() const { return pinned_cost_.has_value(); }
  // How long it takes until the next move is allowed.
  absl::Duration PauseLeft(absl::Duration now) const;

  // Members tell each other of moves, so that a new leader keeps the pause.
  const Move& last_move() const { return last_move_; }
  void Learn(const Move& move);

 private:
  // A move that comes within this many first pauses after the last pause has ended is a repetition.
  static constexpr int kRepeatsWithinPauses = 10;

  bool IsSlow(absl::Duration cost, absl::Duration best) const;
  bool IsQuick(absl::Duration cost, absl::Duration best) const;
  void RecordMove(absl::Duration now);

  const PlacementOptions options_;
  std::map<NodeId, absl::Duration> qualified_since_;
  std::optional<absl::Duration> pinned_cost_;  // The lowest since the operator's choice.
  Move last_move_;
};

}  // namespace holdfast::raft
