#include "client/mirror/reconnect_schedule.h"

#include <algorithm>
#include <cstdint>

namespace holdfast::internal {
namespace {

constexpr int kDoublingsMax = 20;
constexpr double kReconnectJitter = 0.1;  // A share of the interval, in either direction.

absl::Duration Doubled(absl::Duration first, int times) {
  return first * (int64_t{1} << std::min(times, kDoublingsMax));
}

}  // namespace

absl::Duration ReconnectSchedule::Jittered(absl::Duration most) {
  return most * (static_cast<double>(rng_.Below(1'000'000)) / 1e6);
}

void ReconnectSchedule::SetLearned(size_t endpoint, bool is_present) {
  if (endpoint >= backoffs_.size()) backoffs_.resize(endpoint + 1);
  backoffs_[endpoint] = {};
  learned_[endpoint] = is_present;
  tried_[endpoint] = false;
}

EndpointFlags ReconnectSchedule::Present() const {
  EndpointFlags present = learned_;
  for (size_t i = 0; i < configured_; ++i) present[i] = true;
  return present;
}

EndpointFlags ReconnectSchedule::Candidates(const EndpointFlags& avoided) const {
  const EndpointFlags usable = (Present() & ~avoided).any() ? Present() & ~avoided : Present();
  const EndpointFlags untried = usable & ~tried_;
  if (learned_.none() || untried.none()) return usable;
  return (untried & ~learned_).any() ? untried & ~learned_ : untried;
}

void ReconnectSchedule::SkipNextPause() {
  immediate_attempts_ = std::max<size_t>(immediate_attempts_, 1);
}

absl::Duration ReconnectSchedule::NextPause() {
  if (immediate_attempts_ > 0) {
    --immediate_attempts_;
    return Jittered(timing_.first);
  }
  const absl::Duration grown = Doubled(timing_.first, pauses_++);
  if (grown < timing_.interval) return Jittered(grown);
  // The first pause of full length is random, which sets this client's phase.
  if (grown < 2 * timing_.interval) return Jittered(timing_.interval);
  return timing_.interval * (1 - kReconnectJitter) +
         Jittered(timing_.interval * (2 * kReconnectJitter));
}

void ReconnectSchedule::BackOffFrom(Backoff& backoff, absl::Duration now) {
  const EndpointFlags present = Present();
  bool all = true;
  for (size_t i = 0; i < backoffs_.size(); ++i)
    all = all && (!present[i] || backoffs_[i].failures > 0);
  int failures = backoff.failures;
  if (all) {
    failures = 0;
    for (const Backoff& one : backoffs_) failures += one.failures;
  }
  const absl::Duration until =
      now + Jittered(std::min(Doubled(timing_.first, failures), timing_.backoff_max));
  if (!all) {
    backoff.until = until;
    return;
  }
  for (Backoff& one : backoffs_) one.until = std::max(one.until, until);
}

ReconnectSchedule::Attempt ReconnectSchedule::NextAttempt(size_t endpoint, EndReason end,
                                                          absl::Duration now,
                                                          const EndpointFlags& avoided) {
  Backoff& backoff = backoffs_[endpoint];
  if (end == EndReason::kWasHealthy) tried_.reset();
  tried_[endpoint] = true;
  if (end == EndReason::kWasHealthy || end == EndReason::kLeft) {
    std::fill(backoffs_.begin(), backoffs_.end(), Backoff{});
    immediate_attempts_ = Present().count() - 1;
    pauses_ = 0;
  } else if (end != EndReason::kRefused) {
    // Skips the pause only once in a row, because all members may be behind.
    if (end == EndReason::kBehind && backoff.failures == 0) SkipNextPause();
    ++backoff.failures;
    BackOffFrom(backoff, now);
  } else {
    backoff = {};
  }
  const absl::Duration at = now + NextPause();
  // Picks the first endpoint that is available by then, or else the one that is available soonest.
  Attempt attempt{.endpoint = endpoint, .wait = absl::InfiniteDuration()};
  const EndpointFlags candidates = Candidates(avoided);
  for (size_t i = 1; i <= backoffs_.size(); ++i) {
    const size_t other = (endpoint + i) % backoffs_.size();
    const absl::Duration wait = std::max(at, backoffs_[other].until) - now;
    if (candidates[other] && wait < attempt.wait) attempt = {other, wait};
  }
  return attempt;
}

}  // namespace holdfast::internal
