// The timing constants of staged rollouts, which mirrors, members and the rollout controller all
// rely on. A staged rollout tries a change on some mirrors (clients' local copies of a prefix)
// before it commits it.
#pragma once

#include "absl/time/time.h"

namespace holdfast::server {

// Mirrors check in (report their state) with a member at least this often during a rollout.
inline constexpr absl::Duration kCheckInEvery = absl::Seconds(5);
// A mirror that has checked in within this time counts as alive.
inline constexpr absl::Duration kAliveWithin = absl::Seconds(7);
// A mirror that is silent for longer, and has not reported an orderly exit, is assumed to have
// crashed.
inline constexpr absl::Duration kMirrorLostAfter = absl::Seconds(15);
// A new leader waits this long for a chosen mirror that no member knows, because a client pauses
// for up to 30 seconds between its attempts to reconnect.
inline constexpr absl::Duration kUnheardLostAfter = absl::Seconds(35);
// If no other mirror of the same program is left, the rollout waits this long for a process to
// restart.
inline constexpr absl::Duration kRestartWithin = absl::Seconds(60);
// It waits at most this long if it would otherwise halt, because the machine may be rebooting.
inline constexpr absl::Duration kRebootWithin = absl::Minutes(3);
// The longest delay that one accident causes: the loss has to show, and the next process may then
// reject the newest data for a minute, which is called a short quarantine.
inline constexpr absl::Duration kAccidentDelayMax = absl::Seconds(75);
// A process that has run for this long, and for the rollout's step time (how long each step tries
// the change), is assumed not to be a short job.
inline constexpr absl::Duration kLongRunningMin = absl::Seconds(10);
// A change that ends a process usually does so within this time of being served, and within half
// of it after being read.
inline constexpr absl::Duration kSuddenWithin = absl::Seconds(2);
// Within this time, every mirror has learned of a rollout from a bookmark (a progress message on
// its watch) and has checked in.
inline constexpr absl::Duration kFirstCheckInsWithin = absl::Milliseconds(1500);
// If the next proposed change is waiting, the watch time of a committed change is at most this.
// Like any watch, it continues while a failure may be about to show (Rollout D5).
inline constexpr absl::Duration kWatchTimeIfProposalWaits = absl::Seconds(30);

// A member offers a change to mirrors only while its own data is at most this old. An offer is
// valid for kOfferValidFor minus that age (Rollout S7).
inline constexpr absl::Duration kOfferDataAgeMax = absl::Seconds(10);
inline constexpr absl::Duration kOfferValidFor = absl::Seconds(60);

// Ordinary writes to a staged prefix are collected into a proposed change. Its rollout starts once
// no write has arrived for kPlainWritesPause, or after kPlainWritesWaitMax at the latest.
inline constexpr absl::Duration kPlainWritesPause = absl::Seconds(2);
inline constexpr absl::Duration kPlainWritesWaitMax = absl::Seconds(30);

}  // namespace holdfast::server
