// The part of MirrorSet that takes the parent's mirrors through a fork. They keep all their state,
// and only the connection is replaced.
#include <algorithm>
#include <future>
#include <memory>

#include "client/mirror/mirror_set.h"

namespace holdfast::internal {
namespace {

constexpr absl::Duration kForkPollInterval = absl::Milliseconds(2);
// A new connection gets this long to catch up, so that frequent forks cannot starve the mirrors.
constexpr absl::Duration kCatchUpBetweenForks = absl::Seconds(1);
// It gets this long if its member is sending, and no connection has caught up for kFreshWithin.
// That takes about seven round trips over TLS.
constexpr absl::Duration kDistantCatchUp = absl::Milliseconds(2500);
// How long a fork waits for a validator that has exceeded its time limit.
constexpr absl::Duration kOverrunWaitMax = absl::Seconds(1);

}  // namespace

void MirrorSet::RepeatUntilTrue(const std::function<bool()>& step) {
  if (!step()) scheduler_->After(kForkPollInterval, [this, step] { RepeatUntilTrue(step); });
}

void MirrorSet::SuspendConnection() {
  const auto done = std::make_shared<std::promise<void>>();
  const std::future<void> suspended = done->get_future();
  const auto suspend = [this, done] {
    const bool is_busy = uplink_ != nullptr && (checking_in_on_ == connection_ ||
                                                std::ranges::any_of(feeds_, &Feed::is_starting));
    const absl::Duration now = scheduler_->Now();
    if (is_busy && now < resumed_at_ + kCatchUpBetweenForks) return false;
    if (is_busy && now < resumed_at_ + kDistantCatchUp && now > caught_up_at_ + kFreshWithin &&
        uplinks_->IsSending(connected_to_, kCatchUpBetweenForks)) {
      return false;
    }
    is_suspended_ = true;
    Disconnect(why_broken_);
    done->set_value();
    return true;
  };
  scheduler_->Post([this, suspend] { RepeatUntilTrue(suspend); });
  suspended.wait();
}

void MirrorSet::ResumeConnection(EndpointAdvice* monitor, SiteMonitor* site_monitor) {
  scheduler_->Post([this, monitor, site_monitor] {
    options_.monitor = monitor;
    options_.site_monitor = site_monitor;
    is_suspended_ = false;
    resumed_at_ = scheduler_->Now();
    // Frequent forks must not keep the mirrors waiting for a member that is silent.
    const bool had_response = has_response_.exchange(false);
    if (!had_response && site_.agent.has_value()) {
      site_route_.OnAgentFailed(*site_.agent, resumed_at_);
    } else if (!had_response) {
      site_route_.OnMemberEnded(endpoint_list_.count());
      do {
        endpoint_ = (endpoint_ + 1) % endpoints_.size();
      } while (endpoints_[endpoint_].is_vacant());
    }
    for (Feed& feed : feeds_) feed.is_starting = true;
    Attempt();
  });
}

void MirrorSet::PauseThreads() {
  if (pause_.has_value()) return;
  const auto done = std::make_shared<std::promise<void>>();
  const std::future<void> paused = done->get_future();
  const auto pause = [this, done, resumed = pause_.emplace().get_future().share(),
                      give_up_at = scheduler_->Now() + kOverrunWaitMax] {
    for (const Feed& feed : feeds_) {
      if (feed.mirror->validating() ||
          (feed.mirror->IsValidatorBusy() && scheduler_->Now() < give_up_at))
        return false;
    }
    const std::unique_lock<std::mutex> disk_is_idle = disk_->FlushAndHold();
    done->set_value();
    resumed.wait();
    return true;
  };
  scheduler_->Post([this, pause] { RepeatUntilTrue(pause); });
  paused.wait();
}

}  // namespace holdfast::internal
