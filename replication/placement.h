// Decides when the leader should transfer leadership to a voter that would commit writes faster, or
// that has a higher priority (Placement D1 to D5). Such an automatic transfer is called a move. A
// member's cost is the time that a write would take if it were the leader.
//
// The code reads no clock and does no I/O: `now` is the time since any fixed instant. It is not
// thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>

#include "absl/time/time.h"
#include "base/ids.h"

namespace holdfast::raft {

struct PlacementOptions {
  uint64_t priority = 0;  // This member's leader priority. The highest is preferred.
  // The interval at which members send each other their costs and priorities.
  absl::Duration report_every = absl::Milliseconds(500);
  // A smaller difference in cost does not cause a move.
  absl::Duration margin = absl::Milliseconds(20);
  // How long a voter must qualify without interruption before a move. It qualifies while its cost
  // is close to the lowest, and the leader is either clearly slower or has a lower priority. This
  // time is twice as long as a slow sample is remembered.
  absl::Duration qualify_time = absl::Seconds(10);
  // The pause after a move, in which no other move happens. It doubles with each repeated move, up
  // to `longest_pause`.
  absl::Duration first_pause = absl::Minutes(1);
  absl::Duration longest_pause = absl::Hours(1);
  // A peer is distant if its round trip is at least `distant_from`, and at least `distant_flushes`
  // times the leader's flush time. The Raft core lets such a peer commit and read after one round
  // trip where that is safe.
  absl::Duration distant_from = absl::Milliseconds(5);
  int distant_flushes = 2;
};

// The placement state of one member, as operators see it.
struct PlacementStatus {
  // How long a write would take if this member were the leader (Placement M3).
  absl::Duration cost = absl::InfiniteDuration();
  // How long a small write at this member takes under the present leader (Placement M4).
  absl::Duration write_time = absl::InfiniteDuration();
  uint64_t moves = 0;         // How often it has transferred leadership automatically.
  bool pinned = false;        // Whether it is the leader because an operator chose it.
  absl::Duration pause_left;  // The time until the next move is allowed.
};

class Placement {
 public:
  struct Voter {
    NodeId id;
    absl::Duration cost;
    uint64_t priority = 0;
  };
  struct Move {
    uint64_t number = 0;   // Counts the moves in the cluster. It is 0 if there has been none.
    absl::Duration at;     // When the move was decided, on the same clock as `now`.
    absl::Duration pause;  // No other move follows for this long.
  };

  explicit Placement(const PlacementOptions& options) : options_(options) {}

  // Returns the voter that `leader` should transfer leadership to, or 0. `others` are the voters
  // that could take over now. Call it regularly: a voter that is missing from one call has to
  // qualify again. A nonzero result is recorded as a move.
  NodeId Decide(const Voter& leader, std::span<const Voter> others, absl::Duration now);
  // Records that an operator has chosen this member, whose cost is `cost`, as the leader.
  // Priorities are then ignored until Reset, and a move also requires that the leader has become
  // clearly slower than its own lowest cost since this call.
  void Pin(absl::Duration cost);
  // Call this when this member's leadership has ended or begun.
  void Reset();

  bool pinned() const { return pinned_cost_.has_value(); }
  // Returns the time until the next move is allowed.
  absl::Duration PauseLeft(absl::Duration now) const;

  // Members report the last move to each other, so that a new leader observes the pause too.
  const Move& last_move() const { return last_move_; }
  // Adopts a move that another member has reported, if its number is higher than that of
  // last_move().
  void OnReportedMove(const Move& move);

 private:
  // A move counts as repeated if it comes within this many times `first_pause` after the end of the
  // last pause.
  static constexpr int kRepeatsWithinPauses = 10;

  bool IsSlow(absl::Duration cost, absl::Duration best) const;
  bool IsQuick(absl::Duration cost, absl::Duration best) const;
  void RecordMove(absl::Duration now);

  const PlacementOptions options_;
  std::map<NodeId, absl::Duration> qualified_since_;
  // Set while pinned: the lowest cost since the operator chose this member.
  std::optional<absl::Duration> pinned_cost_;
  Move last_move_;
};

}  // namespace holdfast::raft
