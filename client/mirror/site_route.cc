#include "client/mirror/site_route.h"

#include <algorithm>
#include <utility>

#include "protocol/site_agents.h"

namespace holdfast::internal {

absl::Duration SiteRoute::Between(absl::Duration least, absl::Duration most) {
  return least + (most - least) * (static_cast<double>(rng_.Below(1000)) / 1000);
}

EndpointFlags SiteRoute::tried() const {
  return tried_.count() < kAgentsPerRound ? tried_ : EndpointFlags().set();
}

void SiteRoute::Prefer(size_t agent) {
  preferred_ = agent;
  tried_.reset();
}

void SiteRoute::OnAgentFailed(size_t agent, absl::Duration now) {
  tried_.set(agent);
  member_attempts_ = 0;
  return_timer_.OnLeft(now, rng_);
}

bool SiteRoute::TakeRetry() { return !std::exchange(has_retried_, true); }

void SiteRoute::OnLeftForMember(size_t next_agent, absl::Duration now) {
  OnAgentFailed(next_agent, now);
  preferred_ = next_agent;
  tried_.set();
  search_.reset();
}

void SiteRoute::OnMemberEnded(size_t members) {
  if (++member_attempts_ < members) return;
  member_attempts_ = 0;
  tried_.reset();
}

void SiteRoute::OnMoved(size_t agent, absl::Duration now) {
  Prefer(agent);
  search_.reset();
  return_timer_.OnMoved(now);
}

void SiteRoute::OnSatisfied(absl::Duration now) {
  search_.reset();
  has_retried_ = false;
  compare_pause_ = kComparePauseMin;
  // The clients of a site notice an outage together, so they must not all move at that moment.
  compare_at_ = now + protocol::kSiteDataAgeMax + Between({}, kComparePauseMin);
}

bool SiteRoute::OnSearchState(bool has_leader, bool is_pending, absl::Duration now) {
  if (!search_.has_value()) return false;
  if (!has_leader) {
    search_->leader_since = absl::InfiniteDuration();
    search_->has_failed |= !is_pending;
    return false;
  }
  search_->leader_since = std::min(search_->leader_since, now);
  search_->next = std::min(search_->next, now + kSearchPauseMin);
  return !search_->has_failed || now - search_->leader_since >= kCatchUpTime;
}

bool SiteRoute::TakeSearch(absl::Duration now) {
  if (!search_.has_value()) search_ = Search{.began = now, .next = now};
  if (now < search_->next) return false;
  const absl::Duration pause =
      std::clamp((now - search_->began) / 10, kSearchPauseMin, kSearchPauseMax);
  search_->next = now + Between(pause * 0.8, pause);
  return true;
}

bool SiteRoute::TakeComparison(absl::Duration now) {
  if (now < compare_at_) return false;
  compare_at_ = now + Between(compare_pause_, 2 * compare_pause_);
  compare_pause_ = std::min(2 * compare_pause_, kComparePauseMax);
  return true;
}

}  // namespace holdfast::internal
