// Decides when a member turns its clients away (G19, Wire W12).
//
// A member that has paused for lack of space falls behind for hours, in its data and in its
// permissions. While it hears a leader, others can serve its clients better, so it turns them away
// until it has caught up. Without a leader it serves, because its stale data may be all there is
// (G16).
//
// The class is pure, and not thread-safe.
#pragma once

#include <optional>

#include "absl/time/time.h"

namespace holdfast::server {

class TurnAwayRule {
 public:
  // An election must not bring the clients back, so a leader counts for this many election timeouts
  // after it was last heard.
  static constexpr int kLeaderGraceTimeouts = 2;
  // Clients return once the pause has been over for this long, and the data is younger than that.
  static constexpr absl::Duration kSettleTime = absl::Seconds(3);

  struct State {
    bool is_paused = false;
    bool hears_leader = false;
    bool is_leader = false;
    std::optional<absl::Duration> data_age = std::nullopt;
  };

  // A member that starts has the same grace to find its leader.
  TurnAwayRule(absl::Duration election_timeout, absl::Duration now)
      : leader_grace_(kLeaderGraceTimeouts * election_timeout), leader_heard_at_(now) {}

  // Returns whether clients are turned away from `now` on.
  bool Update(const State& state, absl::Duration now);

 private:
  const absl::Duration leader_grace_;
  absl::Duration leader_heard_at_;
  absl::Duration paused_at_ = -absl::InfiniteDuration();  // The last time, not the first.
  bool turns_away_ = false;
};

}  // namespace holdfast::server
