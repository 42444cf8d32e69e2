// Which endpoint is tried next.
//
// One endpoint is used until it fails or the EndpointMonitor finds a nearer one. Nobody is asked
// who leads, since every member serves everything. Besides what the probes have shown, two
// things are remembered apart: whether an endpoint can be reached, and whether it is in touch with
// the quorum. A member that is cut off from its leader is the best source of stale data there is.
#pragma once

#include <cstddef>
#include <optional>
#include <vector>

#include "absl/time/time.h"
#include "base/rng.h"
#include "client/call/outcome.h"
#include "client/config/endpoint.h"
#include "holdfast/options.h"

namespace holdfast::internal {

// Uniform in [0, min(base * 2^n, cap)].
absl::Duration FullJitter(const RetryPolicy& policy, int n, base::Rng& rng);

// Pure: time and randomness come in. Threads: one.
class EndpointSet {
 public:
  // REQUIRES: 0 < count <= kEndpointsMax. `rng` outlives this.
  EndpointSet(size_t count, const RetryPolicy& policy, base::Rng* rng);

  // Adds, replaces or removes the endpoint with this index. A vacant index is never picked.
  void SetPresent(size_t endpoint, bool is_present);
  // Returns the number of endpoints, without the vacant indexes.
  size_t count() const;

  // The best endpoint that is not in `tried`: the one in use, or the nearest healthy one;
  // else one that answered late rather than one that cannot be reached, and among
  // those the one whose back-off ends first. nullopt if all were tried.
  // `needs_quorum`: the request needs a member that is in touch with the leader.
  std::optional<size_t> Pick(bool needs_quorum, const EndpointFlags& tried,
                             absl::Duration now) const;
  // Whether some endpoint not in `tried` is healthy.
  bool HealthyLeft(bool needs_quorum, const EndpointFlags& tried, absl::Duration now) const;

  void Report(size_t endpoint, Outcome outcome, bool needs_quorum, absl::Duration now);

  // What the probes have shown; see ProbeRecord. A silent endpoint counts as backing off.
  void SetProbed(const EndpointFlags& silent, const std::vector<size_t>& distances);
  const EndpointFlags& silent() const { return silent_; }
  void Use(size_t endpoint) { current_ = endpoint; }

  // Whether a success there would change nothing: it is in use, and no failure of it is remembered.
  bool Settled(size_t endpoint) const;

  size_t current() const { return current_; }
  bool BackingOff(size_t endpoint, bool needs_quorum, absl::Duration now) const {
    return RankOf(states_[endpoint], needs_quorum, now) != Rank::kHealthy;
  }

 private:
  // Back-off of one endpoint for one reason.
  struct Health {
    int failures = 0;  // counts the rounds, not the calls that failed at once
    absl::Duration wait_until = -absl::InfiniteDuration();
    std::optional<absl::Duration> healthy_since;

    // A success would change nothing.
    bool IsClean() const;
  };
  struct State {
    Health reach;
    Health quorum;
    bool timed_out = false;  // the last failure to reach was a silence, not a broken connection
    bool silent = false;
    size_t distance = 0;
    bool is_vacant = false;
  };
  enum class Rank { kHealthy, kSilent, kUnreachable };

  void Fail(Health& health, absl::Duration now);
  void Succeed(Health& health, absl::Duration now);
  Rank RankOf(const State& state, bool needs_quorum, absl::Duration now) const;
  static absl::Duration WaitUntil(const State& state, bool needs_quorum);

  const RetryPolicy policy_;
  base::Rng* const rng_;
  std::vector<State> states_;
  EndpointFlags silent_;
  size_t current_ = 0;  // the endpoint in use
};

}  // namespace holdfast::internal
