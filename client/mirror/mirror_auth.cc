// The part of MirrorSet that handles auth: it logs in, and reacts when a member rejects a request.
//
//   - If the token is not accepted, it logs in once and tries the same member again. If that does
//     not help, all prefixes count as denied.
//   - If permission is denied for one prefix, that mirror keeps its data and asks again later. The
//     other mirrors continue.
//   - If the member's permission data is too old, it does the same, but that is not a denial.
//
// If a member serves none of the prefixes, the client moves to the next, as after any other
// failure.
#include <algorithm>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "client/mirror/mirror_set.h"

namespace holdfast::internal {
namespace {

constexpr absl::Duration kReportAfterLogin = absl::Seconds(1);

}  // namespace

AuthWord MirrorSet::WordOf(const absl::Status& status) {
  return AuthWordOf({static_cast<grpc::StatusCode>(status.code()), std::string(status.message())});
}

// Connects whether or not the login succeeds. The reconnect attempts detect when the store is back.
void MirrorSet::FirstAttempt() {
  if (options_.logins == nullptr || feeds_.empty() || is_suspended_) return Attempt();
  {
    std::lock_guard lock(told_mutex_);
    told_why_ = absl::UnavailableError("the login has no response yet");
  }
  options_.logins->Renew(
      0, std::nullopt,
      [scheduler = scheduler_, weak = weak_from_this()](const absl::Status& status) {
        scheduler->Post([weak, status] {
          const auto self = weak.lock();
          if (self == nullptr) return;
          self->Attempt();
          std::lock_guard lock(self->told_mutex_);
          self->told_why_ = status;
        });
      },
      /*one_round=*/true);
}

Logins::IssuedToken MirrorSet::TakePass() {
  if (options_.logins == nullptr) return {};
  Logins::IssuedToken pass = options_.logins->current_token();
  uplink_->UseToken(pass.token);
  return pass;
}

// An expired token does not end a watch (Auth P5), so the connection stays open.
void MirrorSet::OnReportUnknown(uint64_t connection) {
  if (!current(connection) || options_.logins == nullptr) return;
  options_.logins->Renew(report_pass_, endpoint_, [](const absl::Status&) {});
  const absl::Duration now = scheduler_->Now();
  if (now < repeat_report_from_) return;  // This report was already the retry.
  repeat_report_from_ = now + options_.timing.report_every / 2;
  next_report_ = now + kReportAfterLogin;
}

bool MirrorSet::OnTurnedAway(Feed* feed, AuthWord word, const LoadEnd& end) {
  if (word == AuthWord::kNone || site_.agent.has_value()) return false;
  // Auth was enabled in the meantime, and the member treated this client as anonymous or as the
  // user of its certificate.
  const bool mistaken =
      word == AuthWord::kDenied && options_.logins != nullptr && pass_.token == nullptr;
  if (word == AuthWord::kNoLogin || mistaken) {
    OnNoLogin(end);
    return true;
  }
  // The loads of the next connection show which prefix is affected.
  if (feed == nullptr) return false;
  OnFeedTurnedAway(*feed, word, end);
  return true;
}

void MirrorSet::OnFeedTurnedAway(Feed& feed, AuthWord word, const LoadEnd& end) {
  feed.Idle();
  feed.turned_away_on = connection_;
  if (word == AuthWord::kDenied) {
    Deny(feed,
         absl::PermissionDeniedError(fmt::format(
             "{} returned: {}. One of the user's roles must permit it to read the whole prefix",
             connected_to_.name, base::Message(end.status))),
         end.age);
  } else {
    NoteSaid(feed, DenialTracker::Response::kPossiblyStale);
  }
  if (std::ranges::all_of(feeds_,
                          [this](const Feed& one) { return one.turned_away_on == connection_; })) {
    UpdateLinks(scheduler_->Now(), end.status);
    if (word == AuthWord::kDenied) Report();  // The member must not go on listing them as live.
    return Break(end.status);
  }
  const absl::Duration now = scheduler_->Now();
  LoadLater(feed, end);
  UpdateLinks(now, end.status);
  // Leaves this member only after it has responded for each of the other prefixes.
  const bool all_responded = std::ranges::all_of(feeds_, [this](const Feed& one) {
    return one.phase == Feed::Phase::kWatching || one.turned_away_on == connection_ ||
           one.load_after > scheduler_->Now();
  });
  if (all_responded && end.age.has_value() && feed.denials.has_value() &&
      !feed.mirror->forgotten() && feed.denials->ShouldAskOthers(endpoint_)) {
    Leave(now,
          "access to a prefix is denied; checking with every member before its data is deleted");
  }
  LoadNext();
}

void MirrorSet::OnNoLogin(const LoadEnd& end) {
  if (std::exchange(logging_in_, true)) return;
  Logins* const logins = options_.logins;
  const std::string said(end.status.message());
  if (logins == nullptr) {
    return OnLogin(
        absl::UnauthenticatedError(
            said + ". The store has auth enabled: configure a user and password for this client"),
        end.age);
  }
  if (pass_untried_) return OnLogin(logins->OnNewTokenRejected(said), end.age);
  if (logins->current_token().number != pass_.number) return Reconnect();
  logins->Renew(pass_.number, endpoint_,
                [scheduler = scheduler_, weak = weak_from_this(), connection = connection_,
                 age = end.age](const absl::Status& status) {
                  scheduler->Post([weak, connection, age, status] {
                    const auto self = weak.lock();
                    if (self != nullptr && self->current(connection)) self->OnLogin(status, age);
                  });
                });
}

// `age` is the age of the permission data with which the member rejected the token.
void MirrorSet::OnLogin(const absl::Status& status, std::optional<absl::Duration> age) {
  if (status.ok()) {
    Reconnect();
    pass_untried_ = true;
    return;
  }
  if (absl::IsUnauthenticated(status)) {
    // An unreadable secret file is not a denial, and must not make a mirror delete its data.
    if (options_.logins != nullptr && !options_.logins->has_secret()) age.reset();
    for (Feed& feed : feeds_) Deny(feed, status, age);
  }
  Break(status);
}

// A watch stream keeps the token that it was opened with, so a new token needs a new stream.
void MirrorSet::Reconnect() {
  Disconnect(absl::UnavailableError("the client has logged in again"));
  Attempt();
}

void MirrorSet::Deny(Feed& feed, const absl::Status& why, std::optional<absl::Duration> age) {
  feed.turned_away_on = connection_;
  feed.mirror->SetDenied(why);
  const bool fresh = age.has_value() && *age < kFreshWithin;
  NoteSaid(feed,
           fresh ? DenialTracker::Response::kDenied : DenialTracker::Response::kPossiblyStale);
}

void MirrorSet::NoteSaid(Feed& feed, DenialTracker::Response said) {
  if (!feed.denials.has_value()) return;
  feed.denials->Record(endpoint_, said, absl::Nanoseconds(options_.clock->Sample().boot_ns));
  // Data is deleted only in response to a denial, and never because the store is unreachable.
  if (said == DenialTracker::Response::kDenied && feed.denials->IsConfirmed())
    feed.mirror->Forget();
}

void MirrorSet::OnPermitted(Feed& feed) {
  feed.turned_away_on = 0;
  feed.mirror->SetDenied(absl::OkStatus());
  if (feed.denials.has_value()) feed.denials->Clear();
}

}  // namespace holdfast::internal
