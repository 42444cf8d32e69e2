// The intervals and time limits of the connection that feeds a client's mirrors (mirror_set.h).
#pragma once

#include <algorithm>

#include "absl/time/time.h"
#include "client/mirror/reconnect_schedule.h"

namespace holdfast::internal {

struct MirrorTiming {
  absl::Duration mark_every = absl::Seconds(1);  // Freshness W1
  // For somebody who waits for a revision: marks follow each other for so long, with pauses that
  // double while the member is not that far.
  absl::Duration hurry_for = absl::Seconds(1);
  absl::Duration hurry_pause = absl::Microseconds(500);
  absl::Duration jeopardy_after = absl::Seconds(3);
  absl::Duration lost_after = absl::Seconds(10);
  absl::Duration tick = absl::Milliseconds(250);
  // After this long with nothing but timely bookmarks, the only ticks are those that send marks.
  absl::Duration idle_after = absl::Seconds(5);
  ReconnectSchedule::Timing turns = {};
  absl::Duration load_retry_first = absl::Milliseconds(250);
  absl::Duration load_retry_max = absl::Seconds(10);
  absl::Duration healthy_after = absl::Seconds(60);
  // A member whose data grows older than this is left for another one, if there is one.
  absl::Duration leave_when_older = absl::Seconds(5);
  absl::Duration leave_after = absl::Seconds(3);   // It has to stay that old for this long.
  absl::Duration leave_first = absl::Seconds(10);  // between two such moves; doubles
  absl::Duration leave_max = absl::Seconds(60);
  absl::Duration report_every = absl::Seconds(30);
  // While a guard holds a set (Changes K1): after so long, and up to `ask_spread` and a tick more.
  absl::Duration ask_every = absl::Seconds(1);
  absl::Duration ask_spread = absl::Milliseconds(750);

  // A site agent adds a hop to every age. It also has to find a fresh member before its clients
  // give up on it (Site S5).
  static MirrorTiming OfSiteAgent() {
    return {.mark_every = absl::Milliseconds(250),
            .turns = {.interval = absl::Milliseconds(500), .backoff_max = absl::Seconds(4)},
            .leave_when_older = absl::Seconds(2),
            .leave_after = absl::ZeroDuration(),
            .leave_first = absl::Seconds(1),
            .leave_max = absl::Seconds(4)};
  }

  // Returns when to send the next mark, which was planned for `planned`, after a member has had no
  // fresh proof. Members that return from an outage accept connections before they have elected a
  // leader, so a new watch asks again at twice the usual rate for a short time.
  absl::Duration NextMarkWhileStale(absl::Duration watching_since, absl::Duration now,
                                    absl::Duration planned) const {
    return now - watching_since < turns.interval ? std::min(planned, now + mark_every / 2)
                                                 : planned;
  }
};

}  // namespace holdfast::internal
