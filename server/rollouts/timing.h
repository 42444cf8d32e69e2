// The times that mirrors, members and the controller of a rollout agree on.
#pragma once

#include "absl/time/time.h"

namespace holdfast::server {

// Mirrors check in at least so often during a rollout.
inline constexpr absl::Duration kCheckInEvery = absl::Seconds(5);
// A mirror that was heard within this time is known to be alive.
inline constexpr absl::Duration kHeardLately = absl::Seconds(7);
// One that is silent for longer, and has not said that it leaves, is taken to have crashed.
inline constexpr absl::Duration kMirrorLostAfter = absl::Seconds(15);
// If no other mirror of its kind is left, the rollout waits this long for a process to restart.
inline constexpr absl::Duration kRestartWithin = absl::Seconds(60);
// A process that has run for this long, and for the step time, is taken to be no short job.
inline constexpr absl::Duration kSteadyAfterMin = absl::Seconds(10);
// By then every mirror has had a bookmark and has checked in.
inline constexpr absl::Duration kFirstCheckInsWithin = absl::Milliseconds(1500);
// The watch after a commit lasts only so long if the next proposal is waiting.
inline constexpr absl::Duration kWatchTimeIfHurried = absl::Seconds(30);

// Rollout S7: a member offers trials only while its data is this young, and an offer holds for
// kOfferHolds less that age.
inline constexpr absl::Duration kOfferDataAgeMax = absl::Seconds(10);
inline constexpr absl::Duration kOfferHolds = absl::Seconds(60);

// A proposal of plain writes starts once there was none for so long, or after the longer time.
inline constexpr absl::Duration kPlainWritesPause = absl::Seconds(2);
inline constexpr absl::Duration kPlainWritesWaitMax = absl::Seconds(30);

}  // namespace holdfast::server
