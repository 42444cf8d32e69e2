// The part of MirrorSet that checks in with a member while a rollout is in progress (Rollout S5). A
// farewell is a last check-in, which reports an orderly exit.
#include <algorithm>
#include <future>
#include <memory>
#include <utility>

#include "absl/synchronization/notification.h"
#include "base/user_text.h"
#include "client/common/closing_after_error.h"
#include "client/mirror/exit_report.h"
#include "client/mirror/mirror_set.h"
#include "protocol/record_digest.h"

namespace holdfast::internal {
namespace {

// The member may ask for a shorter pause.
constexpr absl::Duration kCheckInPauseMax = absl::Seconds(5);
constexpr absl::Duration kCheckInPauseMin = absl::Milliseconds(100);
constexpr absl::Duration kCheckInRetryPause = absl::Seconds(1);
// An exit code is reported for this long after the end of a trial, or else after the client's
// start.
constexpr absl::Duration kExitCodeWithin = absl::Seconds(10);
constexpr absl::Duration kStartDelayMax = absl::Seconds(2);
// A farewell that is lost counts as a crash, so it is worth a round trip to a distant member.
constexpr absl::Duration kFarewellWaitMax = absl::Seconds(1);

}  // namespace

void MirrorSet::NoteRollouts(Feed& feed, int64_t announced) {
  if (options_.hosting.is_site_agent) return feed.mirror->tap()->OnRollouts(announced);
  if (announced == 0) feed.mirror->ForgetCrashedRollouts();
  if (std::exchange(feed.rollouts, announced) == announced) return;
  if (MirrorTap* const tap = feed.mirror->tap()) tap->OnRollouts(announced);
  next_check_in_ = -absl::InfiniteDuration();
  CheckInIfDue();
}

v1::CheckInRequest MirrorSet::MakeCheckIn(bool leaving) {
  v1::CheckInRequest request;
  for (Feed& feed : feeds_) {
    const bool takes_part = feed.TakesPart() && (feed.live || leaving);
    // A service that hangs gets no offer, and does not say farewell.
    feed.in_check_in = takes_part && !feed.mirror->MissesHeartbeat();
    if (!takes_part) continue;
    v1::MirrorCheckIn* const report =
        feed.in_check_in ? request.add_mirrors() : request.add_hanging();
    feed.mirror->FillCheckIn(report);
    if (tries_at_start_)
      report->set_is_starting(finish_open_ != nullptr && feed.mirror->CanTryAtStart());
    feed.news_checked_in = feed.mirror->rollout_news();
  }
  request.set_name(base::EscapeForMessage(options_.name));
  request.mutable_labels()->insert(options_.labels.begin(), options_.labels.end());
  request.set_leaving(leaving);
  if (const std::string& boot = options_.surroundings.boot_id; !boot.empty()) {
    request.set_machine(static_cast<uint32_t>(protocol::DigestOfContent(boot, "").low));
    if (!options_.disk_dir.empty())
      request.set_cache(
          static_cast<uint32_t>(protocol::DigestOfContent(boot, options_.disk_dir).low));
  }
  return request;
}

void MirrorSet::CheckInIfDue() {
  if (uplink_ == nullptr || left_rollouts_ || checking_in_on_ == connection_) return;
  const absl::Duration now = scheduler_->Now();
  const auto is_due = [&](const Feed& feed) {
    return feed.live && feed.TakesPart() &&
           (now >= next_check_in_ || feed.news_checked_in != feed.mirror->rollout_news());
  };
  if (std::ranges::none_of(feeds_, is_due)) return;
  checking_in_on_ = connection_;
  next_check_in_ = now + kCheckInPauseMax;
  report_pass_ = TakePass().number;
  uplink_->CheckIn(MakeCheckIn(/*leaving=*/false),
                   [weak = weak_from_this(), connection = connection_, now,
                    is_starting = finish_open_ != nullptr](const auto& response) {
                     if (const auto self = weak.lock())
                       self->OnCheckedIn(connection, now, is_starting, response);
                   });
}

void MirrorSet::OnCheckedIn(uint64_t connection, absl::Duration sent_at, bool was_starting,
                            const absl::StatusOr<v1::CheckInResponse>& response) {
  if (!current(connection)) return;
  checking_in_on_ = 0;
  if (left_rollouts_) return;
  const absl::Duration pause = response.ok() ? std::clamp(absl::Milliseconds(response->next_ms()),
                                                          kCheckInPauseMin, kCheckInPauseMax)
                                             : kCheckInRetryPause;
  next_check_in_ = std::min(next_check_in_, sent_at + pause);
  for (Feed& feed : feeds_) {
    if (feed.in_check_in && response.ok())
      feed.mirror->TakeCheckIn(*response, sent_at, finish_open_ != nullptr);
  }
  if (finish_open_ == nullptr) return;
  if (!response.ok() || (was_starting && !response->delays_start())) return FinishOpen();
  next_check_in_ = -absl::InfiniteDuration();
  scheduler_->After(was_starting ? kCheckInPauseMin : absl::ZeroDuration(),
                    [weak = weak_from_this()] {
                      if (const auto self = weak.lock()) self->CheckInIfDue();
                    });
}

void MirrorSet::AwaitTrialAtStart(std::function<void()> done) {
  const auto is_in_rollout = [](const Feed& feed) {
    return feed.live && feed.TakesPart() && !feed.mirror->policy().no_trials();
  };
  if (std::ranges::none_of(feeds_, is_in_rollout)) return done();
  tries_at_start_ = true;
  finish_open_ = std::move(done);
  next_check_in_ = -absl::InfiniteDuration();
  CheckInIfDue();
  scheduler_->After(kStartDelayMax, [weak = weak_from_this()] {
    if (const auto self = weak.lock()) self->FinishOpen();
  });
}

void MirrorSet::FinishOpen() {
  if (finish_open_ == nullptr) return;
  next_check_in_ = -absl::InfiniteDuration();
  started_on_trial_ = IsOnTrial();
  std::exchange(finish_open_, nullptr)();
}

bool MirrorSet::IsOnTrial() const { return std::ranges::any_of(feeds_, &Feed::IsOnTrial); }

void MirrorSet::SayFarewell(const std::function<void()>& heard, bool has_failed) {
  if (left_rollouts_ || has_failed || !ShouldReportExit())
    return SendLastCheckIn(heard, has_failed);
  const auto after_both = [heard, pending = std::make_shared<int>(2)] {
    if (--*pending == 0) heard();
  };
  SendLastCheckIn(after_both, /*has_failed=*/false);
  ReportExit(after_both);
}

void MirrorSet::SendLastCheckIn(const std::function<void()>& heard, bool has_failed) {
  v1::CheckInRequest farewell;
  if (!std::exchange(left_rollouts_, true)) farewell = MakeCheckIn(/*leaving=*/true);
  if (farewell.mirrors().empty() || uplink_ == nullptr) return heard();
  const AuthToken token = TakePass().token;
  farewell.set_leaving(!has_failed);
  farewell.set_has_failed(has_failed);
  farewell.set_was_terminated(has_failed && TerminationDelay::IsWaiting());
  if (ReportsExitCode() && !has_failed) {
    ReportIfExitFails(connected_to_, token, farewell,
                      IsOnTrial() ? kExitCodeWithin : TimeLeftOf(kExitCodeWithin));
  }
  uplink_->CheckIn(farewell, [heard](const auto& /*response*/) { heard(); });
}

// Rollout D3: a service that leaves SIGTERM to the kernel must not look as if it had crashed.
void MirrorSet::WatchForTermination() {
  if (left_rollouts_ || !options_.handle_termination) return;
  if (std::ranges::none_of(feeds_, &Feed::TakesPart) && !ShouldReportExit())
    return termination_delay_.reset();
  if (!termination_delay_.has_value()) {
    HandleTermination();
    termination_delay_.emplace([scheduler = scheduler_, weak = weak_from_this()] {
      scheduler->Post([weak] {
        if (const auto self = weak.lock()) self->WatchForTermination();
      });
    });
  }
  if (!TerminationDelay::IsWaiting() || is_suspended_) return;
  // A job that has to be stopped has probably run into its timeout.
  SayFarewell(
      [weak = weak_from_this()] {
        if (const auto self = weak.lock()) self->termination_delay_.reset();
      },
      /*has_failed=*/started_on_trial_ && IsOnTrial());
}

// The wait is limited, because the scheduler's thread may be blocked in a callback, or may be the
// thread that exits.
void MirrorSet::LeaveAtExit(bool is_orderly) {
  const auto heard = std::make_shared<std::promise<void>>();
  const std::future<void> farewell_done = heard->get_future();
  const auto leave = [self = shared_from_this(), heard, is_orderly] {
    if (self->closed_) return heard->set_value();
    self->left_rollouts_ |= !is_orderly && !self->ReportsExitCode();
    // The wait ends in a later task, when the cache has been written.
    const auto end_wait = [heard] { heard->set_value(); };
    self->SayFarewell([scheduler = self->scheduler_, end_wait] { scheduler->Post(end_wait); },
                      !is_orderly);
    self->UpdateLogs();
    for (Feed& feed : self->feeds_) feed.mirror->WriteSoon();
    self->disk_->Flush();
  };
  if (scheduler_->OnThread()) {
    leave();
  } else if (!scheduler_->Post(leave)) {
    return;
  }
  farewell_done.wait_for(absl::ToChronoMilliseconds(kFarewellWaitMax));
}

void MirrorSet::LeaveRollouts() {
  const auto ended = std::make_shared<absl::Notification>();
  const auto heard = std::make_shared<std::promise<void>>();
  const std::future<void> farewell_done = heard->get_future();
  const bool failed = ClosingAfterError::OnThisThread();
  scheduler_->Post([self = shared_from_this(), ended, heard, failed] {
    self->left_rollouts_ |= failed && !self->ReportsExitCode();
    self->SayFarewell([heard] { heard->set_value(); }, failed);
    for (Feed& feed : self->feeds_) {
      if (feed.mirror->tap() != nullptr) feed.mirror->EndTrialsForGood();
    }
    ended->Notify();
  });
  ended->WaitForNotification();
  farewell_done.wait_for(absl::ToChronoMilliseconds(kFarewellWaitMax));
}

}  // namespace holdfast::internal
