// The part of MirrorSet that follows the client's EndpointMonitor: it leaves an endpoint that does
// not respond, moves to one that is nearer, and uses those that the client has learned.
#include <algorithm>
#include <utility>
#include <vector>

#include "client/call/site_monitor.h"
#include "client/mirror/cache_endpoints.h"
#include "client/mirror/mirror_set.h"

namespace holdfast::internal {

void MirrorSet::Begin() {
  if (options_.first_endpoint == nullptr) return FirstAttempt();
  // A site agent need not wait for the choice of a member, whose names may be slow to resolve.
  if (options_.site_monitor != nullptr) BeginWithSiteAgent();
  options_.first_endpoint([scheduler = scheduler_, weak = weak_from_this()](size_t endpoint) {
    scheduler->Post([weak, endpoint] {
      const auto self = weak.lock();
      if (self == nullptr || self->closed_) return;
      if (self->connection_ == 0 || self->site_.agent.has_value()) self->endpoint_ = endpoint;
      if (self->options_.site_monitor == nullptr) self->FirstAttempt();
    });
  });
}

void MirrorSet::TakeLearnedEndpoints() {
  const uint64_t version = endpoint_list_.version();
  if (std::exchange(endpoints_version_, version) == version) return;
  const std::vector<Endpoint> before = std::exchange(endpoints_, endpoint_list_.All());
  for (size_t i = options_.endpoints.size(); i < endpoints_.size(); ++i) {
    if (i < before.size() && before[i].name == endpoints_[i].name) continue;
    turns_.SetLearned(i, !endpoints_[i].is_vacant());
    for (Feed& feed : feeds_) {
      if (feed.denials.has_value()) feed.denials->SetPresent(i, !endpoints_[i].is_vacant());
    }
  }
  for (const Feed& feed : feeds_) {
    if (feed.live) RecordEndpointsOfCache(feed, feed.mirror->position().store.incarnation);
  }
}

void MirrorSet::LeaveIfForgotten() {
  if (uplink_ != nullptr && !site_.agent.has_value() &&
      endpoints_[endpoint_].name != connected_to_.name)
    Break(absl::UnavailableError("no member advertises this endpoint"), /*by_choice=*/true);
}

// The learned endpoints count too, so that the cache is found once the service is given those.
void MirrorSet::RecordEndpointsOfCache(const Feed& feed, uint64_t incarnation) const {
  if (feed.mirror->files() == nullptr) return;
  std::vector<Endpoint> present = endpoint_list_.All();
  std::erase_if(present, [](const Endpoint& one) { return one.is_vacant(); });
  RecordCacheEndpoints(feed.mirror->cache_dir(), incarnation, present);
}

void MirrorSet::NoteHeard() {
  has_response_ = true;
  silent_since_ = scheduler_->Now();
  asked_at_.reset();
  if (std::ranges::count(feeds_, Feed::Phase::kLoading, &Feed::phase) == 0)
    overdue_timer_ = nullptr;
  if (site_.agent.has_value()) return options_.site_monitor->probes().OnResponse(*site_.agent);
  if (options_.monitor != nullptr) options_.monitor->OnResponse(endpoint_);
}

void MirrorSet::NoteAsked() {
  if (options_.monitor == nullptr) return;
  if (!asked_at_.has_value()) asked_at_ = scheduler_->Now();
  // A busy site agent would only get busier if all its clients opened connections to probe it.
  if (overdue_timer_ != nullptr || site_.agent.has_value()) return;
  overdue_timer_ = scheduler_->AtUnlessDropped(scheduler_->Now() + EndpointAdvice::kReportEvery,
                                               [weak = weak_from_this()] {
                                                 if (const auto self = weak.lock())
                                                   self->WatchOverdue();
                                               });
}

void MirrorSet::WatchOverdue() {
  overdue_timer_ = nullptr;
  const auto loading = [](const Feed& feed) { return feed.phase == Feed::Phase::kLoading; };
  if (uplink_ == nullptr || site_.agent.has_value() ||
      (!asked_at_.has_value() && std::ranges::none_of(feeds_, loading))) {
    return;
  }
  EndpointAdvice& monitor = *options_.monitor;
  const absl::Duration waited = scheduler_->Now() - asked_at_.value_or(silent_since_);
  monitor.OnWaiting(endpoint_, waited);
  if (waited >= EndpointAdvice::kSlowConnect && !uplink_->answered()) {
    monitor.OnNotConnected(endpoint_);
    if (monitor.AddressVersion(endpoint_) != address_version_) {
      Disconnect(absl::UnavailableError("the endpoint has another address"));
      return Attempt();
    }
  }
  if (!Avoids(endpoint_)) return NoteAsked();
  turns_.SkipNextPause();
  Break(absl::UnavailableError("the member does not respond to probes; trying another member"));
}

// While access is denied, no member is avoided, because each must get its full time to grant access
// again (denial_tracker.h).
bool MirrorSet::Avoids(size_t endpoint) const {
  return options_.monitor != nullptr && options_.monitor->ShouldAvoid(endpoint) &&
         std::ranges::none_of(feeds_, [](const Feed& feed) { return feed.turned_away_on != 0; });
}

// This never interrupts a full sync. The mirrors resume their watches at the other member.
void MirrorSet::MoveIfNearer(absl::Duration now) {
  const auto watching = [](const Feed& feed) { return feed.phase == Feed::Phase::kWatching; };
  if (options_.monitor == nullptr || !return_.Due(now) || !std::ranges::all_of(feeds_, watching)) {
    return;
  }
  const std::optional<size_t> nearer = options_.monitor->FindNearer(endpoint_);
  if (!nearer.has_value()) return;
  return_.OnMoved(now);
  ++moves_;
  Disconnect(absl::UnavailableError("moving to a nearer member"));
  endpoint_ = *nearer;
  Attempt();
}

}  // namespace holdfast::internal
