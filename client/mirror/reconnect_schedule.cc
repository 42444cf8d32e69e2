#include "client/mirror/reconnect_schedule.h"

#include <algorithm>
#include <cstdint>

namespace holdfast::internal {
namespace {

constexpr int kDoublingsMax = 20;
constexpr double kBeatJitter = 0.1;  // A share of the interval, in either direction.

absl::Duration Doubled(absl::Duration first, int times) {
  return first * (int64_t{1} << std::min(times, kDoublingsMax));
}

}  // namespace

absl::Duration EndpointTurns::Jittered(absl::Duration most) {
  return most * (static_cast<double>(rng_.Below(1'000'000)) / 1e6);
}

void EndpointTurns::HurryOnce() { at_once_ = std::max<size_t>(at_once_, 1); }

absl::Duration EndpointTurns::Pause() {
  if (at_once_ > 0) {
    --at_once_;
    return Jittered(timing_.first);
  }
  const absl::Duration grown = Doubled(timing_.first, pauses_++);
  if (grown < timing_.away) return Jittered(grown);
  // The first pause of full length is random, which sets this client's phase.
  if (grown < 2 * timing_.away) return Jittered(timing_.away);
  return timing_.away * (1 - kBeatJitter) + Jittered(timing_.away * (2 * kBeatJitter));
}

void EndpointTurns::LeaveAlone(Rest& rest, absl::Duration now) {
  const bool all = std::ranges::all_of(rests_, [](const Rest& one) { return one.troubles > 0; });
  int troubles = rest.troubles;
  if (all) {
    troubles = 0;
    for (const Rest& one : rests_) troubles += one.troubles;
  }
  const absl::Duration until =
      now + Jittered(std::min(Doubled(timing_.first, troubles), timing_.trouble_max));
  if (!all) {
    rest.until = until;
    return;
  }
  for (Rest& one : rests_) one.until = std::max(one.until, until);
}

EndpointTurns::Turn EndpointTurns::After(size_t endpoint, End end, absl::Duration now,
                                         const EndpointFlags& avoided) {
  Rest& rest = rests_[endpoint];
  if (end == End::kWell) {
    std::fill(rests_.begin(), rests_.end(), Rest{});
    at_once_ = rests_.size() - 1;
    pauses_ = 0;
  } else if (end != End::kNobody) {
    // Skips the pause only once in a row, because all members may be behind.
    if (end == End::kBehind && rest.troubles == 0) HurryOnce();
    ++rest.troubles;
    LeaveAlone(rest, now);
  } else {
    rest = {};
  }
  const absl::Duration at = now + Pause();
  // Picks the first endpoint that is available by then, or else the one that is available soonest.
  Turn turn{.endpoint = endpoint, .wait = absl::InfiniteDuration()};
  for (size_t i = 1; i <= rests_.size(); ++i) {
    const size_t other = (endpoint + i) % rests_.size();
    const absl::Duration wait = std::max(at, rests_[other].until) - now;
    if (!avoided[other] && wait < turn.wait) turn = {other, wait};
  }
  return turn;
}

}  // namespace holdfast::internal
