// The part of Call that handles an unresponsive or slow endpoint. It lets a call survive a failover
// without exceeding the retry budget during an outage (docs/internals/client.md, "Second attempts"
// and "Failovers").
#include <algorithm>
#include <utility>

#include "client/call/call.h"
#include "client/call/dispatcher.h"

namespace holdfast::internal {
namespace {

// Retries outside the budget. There are two, because the leader may change again, or the first
// retry may go to a member that is partitioned next.
constexpr int kFreeRetriesMax = 2;
// How often a call without retry budget checks whether another call has been served.
constexpr absl::Duration kFailoverPollInterval = absl::Milliseconds(20);

}  // namespace

void Call::Inspect() {
  MaybeVerdict verdict;
  {
    const absl::MutexLock lock(&mutex_);
    if (life_ != Life::kRunning) return;
    const Instant now = Now();
    inspect_at_ = AnyTry()
                      ? now.steady + absl::ToChronoNanoseconds(EndpointAdvice::kReportEvery / 2)
                      : Steady::time_point::max();
    bool should_retry = false;
    for (std::optional<Try>& one : tries_) {
      if (one.has_value()) should_retry |= InspectTry(*one, now.steady);
    }
    if (should_retry && !Busy()) verdict = NextTry(now);
  }
  if (verdict.has_value()) Deliver(*std::move(verdict));
}

bool Call::InspectTry(Try& of, Steady::time_point now) {
  if (of.abandoned || of.channel == nullptr) return false;
  EndpointMonitor& monitor = dispatcher_->monitor();
  const absl::Duration waited = absl::FromChrono(now - of.since);
  monitor.OnWaiting(of.endpoint, waited);
  const bool silent = monitor.ShouldAvoid(of.endpoint);
  if (of.channel->GetState(/*try_to_connect=*/false) == GRPC_CHANNEL_CONNECTING) {
    if (waited >= EndpointAdvice::kSlowConnect) monitor.OnNotConnected(of.endpoint);
    // Its reply will show that it was not sent, so even a write without a request id can be
    // retried.
    if (silent || monitor.AddressVersion(of.endpoint) != of.address_version) {
      Abandon(of);
      return false;
    }
  }
  if (spec_.at_most_once()) return false;
  if (silent && !of.silent) {
    of.silent = true;
    NoteFailover(/*silence=*/true);
    dispatcher_->router().Report(of.endpoint, Outcome::kTimedOut, rung().needs_quorum());
  } else if (of.overdue || now < of.overdue_at) {
    return false;
  }
  if (!std::exchange(of.overdue, true)) dispatcher_->stats().overdue.Add();
  if (spec_.fate != nullptr) spec_.fate->in_doubt = true;
  return true;
}

void Call::Abandon(Try& of) {
  of.abandoned = true;
  of.handle.Cancel();
}

void Call::MakeRoom() {
  if (!tries_[0].has_value() || !tries_[1].has_value()) return;
  const bool in_order = tries_[0]->number < tries_[1]->number;
  Try& older = in_order ? *tries_[0] : *tries_[1];
  Try& newer = in_order ? *tries_[1] : *tries_[0];
  if (older.abandoned || newer.abandoned) return;
  if (older.silent && !newer.silent) return Abandon(older);
  if (newer.silent ||
      dispatcher_->router().HealthyLeft(rung().needs_quorum(), progress_.tried | Pending())) {
    Abandon(newer);
  }
}

EndpointFlags Call::Pending() const {
  EndpointFlags pending;
  for (const std::optional<Try>& one : tries_) {
    if (one.has_value()) pending[one->endpoint] = true;
  }
  return pending;
}

bool Call::Busy() const {
  return timer_ != nullptr || std::ranges::any_of(tries_, [](const std::optional<Try>& one) {
           return one.has_value() && !one->overdue;
         });
}

void Call::NoteFailover(bool silence) {
  failover_ = Failover{.since = failover_.has_value() ? failover_->since : Steady::now(),
                       .served = dispatcher_->router().served(),
                       .silence = silence};
}

Router::Pay Call::Payment() {
  // The back-off between logins limits these retries.
  if (spec_.is_login() && !refusal_.ok()) return Router::Pay::kFree;
  if (AnyTry()) {
    // Any member can serve a stale read, and only the calls that are already in flight run into an
    // unresponsive endpoint. So one retry is free.
    if (!rung().linearizable && failover_.has_value() && failover_->silence && free_retries_ == 0) {
      ++free_retries_;
      return Router::Pay::kFree;
    }
    return Router::Pay::kToken;
  }
  if (!sent_rung_.has_value() && !progress_.swept) return Router::Pay::kFree;
  // The next step of a fallback chain is what the caller relies on in an outage, so its one request
  // is sent even without budget. FreshGate keeps this rare.
  return progress_.rung > 0 && sent_rung_ != progress_.rung ? Router::Pay::kDebt
                                                            : Router::Pay::kToken;
}

// The calls that have retry budget find out when a failover is over. The others wait for that, and
// then retry outside the budget. In an outage no call is served, so only the budget applies.
Call::MaybeVerdict Call::WithoutBudget(const Router::Choice& choice, const Instant& now) {
  Router& router = dispatcher_->router();
  bool awaits_failover = false;
  if (failover_.has_value() && rung().linearizable && free_retries_ < kFreeRetriesMax) {
    if (const std::optional<size_t> endpoint = router.ServedSince(failover_->served)) {
      ++free_retries_;
      failover_->served = router.served();
      StartTry(*endpoint, /*hedge=*/false, now);
      return std::nullopt;
    }
    if (absl::FromChrono(now.steady - failover_->since) >= dispatcher_->policy().quorum_patience) {
      router.OnNoFailover();
    }
    // A read with a fallback chain does not wait, because it can go to its next step.
    awaits_failover = (IsLast(progress_.rung) || AnyTry()) && router.FailoverExpected();
  }
  if (!std::exchange(denied_, true)) dispatcher_->stats().budget_denials.Add();
  errors_.OnNoBudget(choice.retry_after);
  if (awaits_failover)
    return Pause(kFailoverPollInterval + router.Jitter(0), GiveUpReason::kNoBudget);
  if ((spec_.in_doubt() || AnyTry()) && choice.retry_after < TimeLeft()) {
    // A call whose outcome is unknown waits for the next token, which keeps it within the budget.
    // The jitter spreads out the calls that wait for the same token.
    const absl::Duration until_token = std::max(choice.retry_after, absl::Milliseconds(1));
    return Pause(until_token + router.Jitter(progress_.waits++), GiveUpReason::kNoBudget);
  }
  // Once every endpoint has been tried, the error reports the store's responses instead of the
  // budget.
  return RungOver(choice.healthy_left && !progress_.swept ? GiveUpReason::kNoBudgetEarly
                                                          : GiveUpReason::kNoBudget);
}

}  // namespace holdfast::internal
