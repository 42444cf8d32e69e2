// Decides which endpoint a client's mirrors (its in-memory copies of prefixes) try next when they
// have no connection, and when. It reads no clock.
//
// A refused connection costs only one packet and its refusal, which is less than the freshness
// probes of a healthy mirror (Freshness W1). Such an attempt is therefore repeated within
// `interval`, however long the outage lasts, and the client notices the end of the outage within
// that time. Each client has its own phase, so that the reconnects are spread over `interval`.
//
// A timeout, an error or a connection that breaks soon may mean that the member is overloaded. The
// client backs off from that endpoint for longer and longer, up to `backoff_max`, and keeps trying
// the others. If all endpoints fail in this way, it backs off from all of them together, so that a
// cluster with more members does not receive more attempts.
//
// After a healthy connection, each configured endpoint is tried once, and then each learned one.
// From then on, all take turns.
#pragma once

#include <cstddef>
#include <vector>

#include "absl/time/time.h"
#include "base/rng.h"
#include "client/config/endpoint.h"

namespace holdfast::internal {

// Not thread-safe.
class ReconnectSchedule {
 public:
  struct Timing {
    // The longest pause before each of the first attempts, which count as immediate. Later pauses
    // double up to `interval`. All pauses are randomized.
    absl::Duration first = absl::Milliseconds(50);
    absl::Duration interval = absl::Milliseconds(1850);
    absl::Duration backoff_max = absl::Seconds(30);
  };
  enum class EndReason {
    kRefused,     // The connection was refused immediately.
    kBehind,      // The member's data lags behind another's, so the next is tried immediately.
    kFailed,      // Any other failure, or a connection that broke soon.
    kWasHealthy,  // The connection was healthy before it ended.
    kLeft,        // The connection worked, but another member may have newer data.
  };
  struct Attempt {
    // An index into the client's endpoints, and how long to wait before connecting to it.
    size_t endpoint = 0;
    absl::Duration wait;
  };

  // `endpoints` is the number of configured endpoints. `rng` must outlive this object. REQUIRES:
  // endpoints > 0.
  ReconnectSchedule(size_t endpoints, const Timing& timing, base::Rng* rng)
      : timing_(timing),
        rng_(*rng),
        configured_(endpoints),
        backoffs_(endpoints),
        immediate_attempts_(endpoints) {}

  // Adds, replaces or removes the learned endpoint with this index.
  void SetLearned(size_t endpoint, bool is_present);

  // Returns the next attempt, after an attempt or a connection to `endpoint` has ended at `now`.
  // `now` is from a monotonic clock. It skips the endpoints in `avoided`, a bitset by endpoint
  // index, unless those are all.
  Attempt NextAttempt(size_t endpoint, EndReason end, absl::Duration now,
                      const EndpointFlags& avoided = {});
  // Makes the next attempt immediate, for when nothing has failed but another endpoint may be
  // better.
  void SkipNextPause();

 private:
  struct Backoff {
    int failures = 0;  // Consecutive failures.
    absl::Duration until;
  };

  absl::Duration Jittered(absl::Duration most);
  absl::Duration NextPause();
  EndpointFlags Present() const;
  EndpointFlags Candidates(const EndpointFlags& avoided) const;
  void BackOffFrom(Backoff& backoff, absl::Duration now);

  const Timing timing_;
  base::Rng& rng_;
  const size_t configured_;
  EndpointFlags learned_;
  EndpointFlags tried_;  // Since the last healthy connection.
  std::vector<Backoff> backoffs_;
  // How many more attempts are immediate, so that one dead member does not make mirrors stale.
  size_t immediate_attempts_;
  int pauses_ = 0;  // Counts the pauses after the immediate attempts.
};

}  // namespace holdfast::internal
