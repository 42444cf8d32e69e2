// The part of MirrorSet that follows the client's EndpointMonitor: it leaves an endpoint that does
// not respond, and moves to one that is nearer.
#include <algorithm>
#include <utility>

#include "client/mirror/mirror_set.h"

namespace holdfast::internal {

void MirrorSet::Begin() {
  if (options_.first_endpoint == nullptr) return FirstAttempt();
  options_.first_endpoint([scheduler = scheduler_, weak = weak_from_this()](size_t endpoint) {
    scheduler->Post([weak, endpoint] {
      const auto self = weak.lock();
      if (self == nullptr || self->closed_) return;
      self->endpoint_ = endpoint;
      self->FirstAttempt();
    });
  });
}

void MirrorSet::NoteHeard() {
  has_response_ = true;
  silent_since_ = scheduler_->Now();
  asked_at_.reset();
  if (std::ranges::count(feeds_, Feed::Phase::kLoading, &Feed::phase) == 0)
    overdue_timer_ = nullptr;
  if (options_.monitor != nullptr) options_.monitor->OnResponse(endpoint_);
}

void MirrorSet::NoteAsked() {
  if (options_.monitor == nullptr) return;
  if (!asked_at_.has_value()) asked_at_ = scheduler_->Now();
  if (overdue_timer_ != nullptr) return;
  overdue_timer_ = scheduler_->AtUnlessDropped(scheduler_->Now() + EndpointAdvice::kReportEvery,
                                               [weak = weak_from_this()] {
                                                 if (const auto self = weak.lock())
                                                   self->WatchOverdue();
                                               });
}

void MirrorSet::WatchOverdue() {
  overdue_timer_ = nullptr;
  const auto loading = [](const Feed& feed) { return feed.phase == Feed::Phase::kLoading; };
  if (uplink_ == nullptr || (!asked_at_.has_value() && std::ranges::none_of(feeds_, loading))) {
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
