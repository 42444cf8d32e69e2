// The part of MirrorSet that opens and closes the mirrors.
#include <algorithm>
#include <functional>

#include <fmt/format.h>

#include "absl/synchronization/notification.h"
#include "base/strings.h"
#include "client/mirror/mirror_set.h"
#include "client/mirror/predecessors.h"

namespace holdfast::internal {
namespace {

// How often a start that has used up its cluster_wait checks whether a member still responds.
constexpr absl::Duration kStartPollInterval = absl::Milliseconds(250);

}  // namespace

absl::Status MirrorSet::Open() {
  disk_ = std::make_unique<DiskKeeper>(scheduler_);
  bool any_disk = false;
  for (Feed& feed : feeds_) {
    const auto post = [weak = weak_from_this(), scheduler = scheduler_, index = IndexOf(feed)](
                          auto method, auto... arguments) {
      scheduler->Post([weak, index, method, arguments...] {
        if (const auto self = weak.lock()) ((*self).*method)(self->feeds_[index], arguments...);
      });
    };
    feed.mirror->AttachFeed(std::bind_front(post, &MirrorSet::Hurry),
                            std::bind_front(post, &MirrorSet::SendConfirmation));
    if (const auto parent = Predecessors::Of(feed.mirror->prefix())) {
      feed.mirror->InheritLiveValues(*parent);
      feed.mirror->InheritTime(*parent);
    }
    const Policy& policy = feed.mirror->policy();
    if (policy.memory_only()) continue;
    // Whatever is wrong with the disk, the store may be there, and the service goes on.
    feed.mirror->LoadFromDisk({.dir = policy.disk_dir().value_or(options_.disk_dir),
                               .prefix = feed.mirror->prefix(),
                               .keep_generations = policy.keep_generations(),
                               .max_clock_slow = options_.max_clock_slow,
                               .surroundings = options_.surroundings,
                               .newest_only = policy.rule() == Policy::Rule::kFailClosed},
                              options_.endpoints);
    if (feed.mirror->files() == nullptr) continue;
    feed.cache_problem = feed.mirror->disk_notice();
    stores_.AddFromFile(feed.mirror->store());
    stores_.Adopt(feed.mirror->store());
    feed.mirror->AttachDisk(disk_.get());
    any_disk = true;
  }
  for (Feed& feed : feeds_) {
    if (const auto predecessor = Predecessors::Of(feed.mirror->prefix())) {
      feed.mirror->Succeed(*predecessor);
      stores_.AddFromFile(feed.mirror->store());
      stores_.Adopt(feed.mirror->store());
    }
  }
  at_exit_.emplace([weak = weak_from_this()](bool is_orderly) {
    if (const auto self = weak.lock()) self->LeaveAtExit(is_orderly);
  });
  if (any_disk) disk_->Start();
  opened_at_ = scheduler_->Now();
  if (options_.handle_termination) HandleTermination();
  scheduler_->Post([self = shared_from_this()] {
    for (Feed& feed : self->feeds_) {
      // No parser of a live value will come.
      if (!self->options_.hosting.start_empty) feed.mirror->Begin();
    }
    self->next_report_ = self->scheduler_->Now() + self->Jittered(kReportsSpread);
    self->leave_wait_ = self->options_.timing.leave_first;
    self->Begin();
    self->ScheduleTick(self->feeds_);
  });
  return options_.hosting.start_empty ? absl::OkStatus() : AwaitFirstData();
}

void MirrorSet::ContinueStart(Feed& feed, absl::Duration age) {
  if (std::cmp_less(feed.told_through, feed.member_revision)) {
    if (scheduler_->Now() >= feed.wanted_until)
      Hurry(feed, static_cast<uint64_t>(feed.member_revision));
  } else if (age > kFreshWithin && failed_attempts_ + 1 < endpoint_list_.count() &&
             feed.mirror->policy().cluster_wait() > absl::ZeroDuration() && is_opening_) {
    left_cut_off_at_ns_ = absl::ToInt64Nanoseconds(scheduler_->Now());
    has_response_ = false;
    Break(absl::UnavailableError("the member's data is old, so it may be cut off"),
          /*by_choice=*/true);
  } else {
    caught_up_at_ = scheduler_->Now();
    FinishStart(feed);
    if (feed.mirror->awaits_acceptance()) Report();
  }
}

void MirrorSet::FinishStart(Feed& feed) {
  if (std::exchange(feed.is_starting, false)) feed.mirror->NoteCaughtUp();
}

void MirrorSet::StartFromCache(Feed& feed) {
  if (feed.is_starting && !feed.mirror->expired().has_value()) FinishStart(feed);
}

bool MirrorSet::ExpectsResponse(absl::Duration cluster_wait) const {
  // The mirrors are about to move there if the machines of the configured endpoints are gone.
  const size_t indexes = options_.monitor != nullptr ? endpoint_list_.All().size() : 0;
  for (size_t i = options_.endpoints.size(); i < indexes; ++i) {
    if (options_.monitor->Responds(i)) return true;
  }
  // A distant member answers a probe long before a login and a sync are over. After a member that
  // is cut off, the others get the whole wait, however long that member has taken.
  return has_response_ || uplinks_->IsSending(endpoint_list_.At(endpoint_), cluster_wait) ||
         scheduler_->Now() < absl::Nanoseconds(left_cut_off_at_ns_.load()) + cluster_wait ||
         (options_.monitor != nullptr && options_.monitor->Responds(endpoint_));
}

void MirrorSet::AwaitCluster() {
  for (const Feed& feed : feeds_) {
    const MirrorImpl& mirror = *feed.mirror;
    const absl::Duration wait = mirror.policy().cluster_wait();
    if (wait == absl::ZeroDuration() || mirror.expired().has_value()) continue;
    if (mirror.WaitStarted(TimeLeftOf(wait))) continue;
    const absl::Duration limit = mirror.policy().startup_wait();
    while (TimeLeftOf(limit) > absl::ZeroDuration() && ExpectsResponse(wait)) {
      if (mirror.WaitStarted(std::min(TimeLeftOf(limit), kStartPollInterval))) break;
    }
  }
  is_opening_ = false;
}

void MirrorSet::UpdateLogs() {
  if (options_.log == nullptr || is_opening_) return;
  for (const Feed& feed : feeds_) options_.log(*feed.mirror, base::Message(why_broken_));
}

absl::Status MirrorSet::AwaitFirstData() {
  for (Feed& feed : feeds_) {
    if (feed.mirror->WaitServing(TimeLeftOf(feed.mirror->policy().startup_wait()))) continue;
    if (feed.mirror->has_data()) continue;  // if too old for its policy, as reads will say
    absl::Status why;
    {
      std::lock_guard lock(told_mutex_);
      why = told_why_;
    }
    const MirrorStatus status = feed.mirror->status();
    const bool lacks_site_agents =
        options_.site_monitor == nullptr && status.refused_revision == 0 && status.denied.ok();
    return absl::DataLossError(base::ToAbsl(
        fmt::format("\"{}\": nothing to serve: {}; there is no usable disk cache ({}), and the "
                    "policy has no defaults{}",
                    base::Printable(feed.mirror->prefix()),
                    status.refused_revision != 0
                        ? fmt::format("revision {} was rejected: {}", status.refused_revision,
                                      base::Message(status.refused_why))
                    : !status.denied.ok()
                        ? fmt::format("the store denies access: {}", base::Message(status.denied))
                        : fmt::format("the store did not respond within {}: {}",
                                      absl::FormatDuration(feed.mirror->policy().startup_wait()),
                                      why.ok() ? "no error" : std::string(base::Message(why))),
                    feed.mirror->files() == nullptr ? "none is configured"
                    : feed.cache_problem.empty()    ? "none was found"
                                                    : feed.cache_problem,
                    lacks_site_agents ? "; the client uses no site agents" : "")));
  }
  AwaitCluster();
  const auto opened = std::make_shared<absl::Notification>();
  const bool has_waited = std::ranges::all_of(feeds_, [](const Feed& feed) {
    return feed.mirror->policy().cluster_wait() > absl::ZeroDuration();
  });
  scheduler_->Post([self = shared_from_this(), opened, has_waited] {
    const auto finish = [set = self.get(), opened, has_waited] {
      for (Feed& feed : set->feeds_) feed.mirror->Opened();
      if (has_waited) set->UpdateLogs();
      opened->Notify();
    };
    has_waited ? self->AwaitTrialAtStart(finish) : finish();
  });
  if (has_waited && options_.log != nullptr) opened->WaitForNotification();
  return absl::OkStatus();
}

void MirrorSet::Close() {
  at_exit_.reset();
  LeaveRollouts();
  const auto done = std::make_shared<absl::Notification>();
  scheduler_->Post([self = shared_from_this(), done] {
    self->UpdateLogs();
    if (self->uplink_ != nullptr) self->ReportExit(nullptr);
    self->closed_ = true;
    self->termination_delay_.reset();
    self->uplink_.reset();
    {
      const std::lock_guard lock(self->told_mutex_);
      self->feeder_ = {};
    }
    for (Feed& feed : self->feeds_) {
      feed.mirror->EndConfirmations();
      feed.mirror->Close();
    }
    done->Notify();
  });
  done->WaitForNotification();
  disk_.reset();
  // The orderly end of what is on disk, even if somebody keeps a Live value too long.
  const auto released = std::make_shared<absl::Notification>();
  scheduler_->Post([self = shared_from_this(), released] {
    for (Feed& feed : self->feeds_) feed.mirror->ReleaseDisk();
    released->Notify();
  });
  released->WaitForNotification();
}

void MirrorSet::WriteCopies(bool at_served_revision) {
  const auto handed = std::make_shared<absl::Notification>();
  scheduler_->Post([self = shared_from_this(), handed, at_served_revision] {
    for (Feed& feed : self->feeds_) feed.mirror->WriteSoon(at_served_revision);
    handed->Notify();
  });
  handed->WaitForNotification();
  disk_->Flush();
}

}  // namespace holdfast::internal
