// Which endpoint a client's mirrors try next when they have no connection, and when. Pure: no
// clock.
//
// Where nobody listens, an attempt costs the network one packet and its refusal, less than the
// marks of a mirror that is well (Freshness W1). So it is made again within `away`, however long
// the outage lasts, and the outage's end is noticed within that time. Each client keeps a beat of
// its own, so that all of them come back spread over `away`, and not at once.
//
// Silence, an error, a connection that breaks soon: there may be somebody who has too much to do.
// That endpoint is left alone for longer and longer, up to `trouble_max`; the others are not. If
// all are in trouble, the store is: they are left alone together, so that it hears no more of a
// client for having more members.
#pragma once

#include <cstddef>
#include <vector>

#include "absl/time/time.h"
#include "base/rng.h"
#include "client/config/endpoint.h"

namespace holdfast::internal {

// Threads: one.
class EndpointTurns {
 public:
  struct Timing {
    absl::Duration first = absl::Milliseconds(50);  // before the second attempt; then it doubles
    absl::Duration away = absl::Milliseconds(1850);
    absl::Duration trouble_max = absl::Seconds(30);
  };
  enum class End {
    kNobody,   // refused at once
    kBehind,   // it knows that another one has newer data: that one is asked at once
    kTrouble,  // anything else that did not last
    kWell,     // it had been healthy
  };
  struct Turn {
    size_t endpoint = 0;
    absl::Duration wait;
  };

  // `rng` outlives this. REQUIRES: endpoints > 0.
  EndpointTurns(size_t endpoints, const Timing& timing, base::Rng* rng)
      : timing_(timing), rng_(*rng), rests_(endpoints), at_once_(endpoints) {}

  // After an attempt or a connection to `endpoint` has ended at `now`. The endpoints in `avoided`
  // get no turn. REQUIRES: those are not all.
  Turn After(size_t endpoint, End end, absl::Duration now, const EndpointFlags& avoided = {});
  // The next turn does not wait: there was no trouble, another endpoint may only be better.
  void HurryOnce();

 private:
  struct Rest {
    int troubles = 0;  // in a row
    absl::Duration until;
  };

  absl::Duration Jittered(absl::Duration most);
  absl::Duration Pause();
  void LeaveAlone(Rest& rest, absl::Duration now);

  const Timing timing_;
  base::Rng& rng_;
  std::vector<Rest> rests_;
  // A dead member must not cost its clients their freshness: so many turns come at once.
  size_t at_once_;
  int pauses_ = 0;  // since then
};

}  // namespace holdfast::internal
