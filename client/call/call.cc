#include "client/call/call.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/check.h"
#include "base/prefetch.h"
#include "client/call/dispatcher.h"
#include "client/call/grpc_time.h"
#include "client/common/claim.h"

namespace holdfast::internal {
namespace {

// Below this a try is not cut in half again: it gets all that is left.
constexpr absl::Duration kShortestTry = absl::Milliseconds(50);

constexpr absl::Duration kLongestPause = absl::Seconds(1);        // between two tries of one call
constexpr absl::Duration kShortestPause = absl::Milliseconds(1);  // where a server says how long

}  // namespace

Call::Call(Dispatcher* dispatcher, CallSpec&& spec, Done&& done)
    : dispatcher_(dispatcher),
      answer_memory_(spec.answer_memory),
      spec_(std::move(spec)),
      errors_(&spec_, dispatcher),
      done_(std::move(done)) {
  CHECK(!spec_.rungs.empty());
  doubted_ = spec_.in_doubt();
  CHECK(!spec_.write || spec_.rungs.size() == 1);
}

void Call::Start() {
  MaybeVerdict verdict;
  {
    absl::MutexLock lock(&mutex_);
    verdict = Begin();
  }
  if (verdict.has_value()) Deliver(*std::move(verdict));
}

void Call::Cancel() {
  absl::MutexLock lock(&mutex_);
  if (life_ != Life::kRunning) return;
  life_ = Life::kCancelled;
  if (timer_ != nullptr) timer_->Cancel();
  CancelTries();
}

void Call::CancelTries() {
  for (const std::optional<Try>& one : tries_) {
    if (one.has_value()) one->handle.Cancel();
  }
}

void Call::Deliver(Verdict verdict) {
  if (!dispatcher_->loop().OnLoopThread()) {
    // Callbacks run on the client's thread only: a user may hold a lock while calling us.
    dispatcher_->loop().After(absl::ZeroDuration(),
                              [self = shared_from_this(), v = std::move(verdict)]() mutable {
                                self->Deliver(std::move(v));
                              });
    return;
  }
  bool over;
  {
    absl::MutexLock lock(&mutex_);
    life_ = Life::kJudged;
    if (timer_ != nullptr) timer_->Cancel();
    CancelTries();
    if (gate_ == FreshGate::Pass::kProbe) dispatcher_->router().OnProbeOver();
    over = Idle();
  }
  std::move(done_)(std::move(verdict));
  // Otherwise the loser of two tries, or a timer, is still to come back, on this thread.
  if (over) dispatcher_->Forget(*this);
}

void Call::OnTryDone(bool second, RpcReply& reply) {
  MaybeVerdict verdict;
  bool over;
  {
    absl::MutexLock lock(&mutex_);
    const Try of = *std::exchange(tries_[second ? 1 : 0], std::nullopt);
    if (of.abandoned && reply.status.error_code() == grpc::StatusCode::CANCELLED) {
      reply.status = {grpc::StatusCode::DEADLINE_EXCEEDED, ""};
    }
    over = life_ == Life::kJudged && Idle();
    if (life_ != Life::kJudged) verdict = HandleReply(of, reply);
    if (verdict.has_value() && verdict->ok()) NoteReadTime(of, of.hedge);
  }
  if (verdict.has_value()) Deliver(*std::move(verdict));
  if (over) dispatcher_->Forget(*this);
}

void Call::PrefetchParts() const {
  base::PrefetchMemory(answer_memory_.data(), answer_memory_.size());
}

void Call::OnHedgeTime() {
  absl::MutexLock lock(&mutex_);
  // A second try is for a first one that is silent.
  if (life_ != Life::kRunning || !tries_[0].has_value() || tries_[0]->overdue ||
      tries_[1].has_value() || attempts_ != hedged_attempt_ || TimeLeft() <= absl::ZeroDuration()) {
    return;
  }
  const std::optional<size_t> endpoint =
      dispatcher_->router().ChooseHedge(rung().needs_quorum(), progress_.tried);
  if (!endpoint.has_value()) return;
  dispatcher_->stats().hedges.Add();
  StartTry(*endpoint, /*hedge=*/true, Now());
}

void Call::OnTimer() {
  MaybeVerdict verdict;
  bool over;
  {
    absl::MutexLock lock(&mutex_);
    timer_ = nullptr;
    over = life_ == Life::kJudged && Idle();
    if (life_ == Life::kRunning) verdict = AfterWait();
    // An overdue try was cancelled too, and its reply tells whether it was sent.
    if (life_ == Life::kCancelled && !AnyTry()) verdict = errors_.Cancelled();
  }
  if (verdict.has_value()) Deliver(*std::move(verdict));
  if (over) dispatcher_->Forget(*this);
}

Call::MaybeVerdict Call::Begin() {
  if (life_ == Life::kCancelled) return errors_.Cancelled();
  if (!spec_.invalid.ok()) return spec_.invalid;
  dispatcher_->router().OnCall();
  // Only a ladder asks the gate: who wants nothing but fresh data is never turned away.
  if (rung().linearizable && !IsLast(0)) gate_ = dispatcher_->router().EnterFreshGate();
  const Instant now = Now();
  deadline_ = now.steady + absl::ToChronoNanoseconds(std::min(spec_.deadline, kLongestWait));
  EnterRung(gate_ == FreshGate::Pass::kNo ? 1 : 0, now.steady);
  next_endpoint_ = spec_.first_endpoint;
  const Logins* const logins = dispatcher_->logins();
  if (logins != nullptr && !spec_.is_login() && logins->current_token().number == 0)
    return AwaitLogin(0);
  const EndpointMonitor& monitor = dispatcher_->monitor();
  if (monitor.resolving() || (monitor.choosing() && !next_endpoint_.has_value()))
    return AwaitFirstChoice();
  return NextTry(now);
}

// A call with a short deadline rather takes any endpoint than waits for the nearest.
Call::MaybeVerdict Call::AwaitFirstChoice() {
  timer_ =
      dispatcher_->loop().After(TimeLeft() / 4, [self = shared_from_this()] { self->OnTimer(); });
  dispatcher_->monitor().AfterFirstChoice([timer = std::weak_ptr(timer_)] {
    if (const auto waiting = timer.lock()) waiting->Cancel();
  });
  return std::nullopt;
}

// With all the time that is left: no rung can be had without it.
Call::MaybeVerdict Call::AwaitLogin(uint64_t refused) {
  const absl::Duration left = absl::FromChrono(deadline_ - Steady::now());
  if (left <= absl::ZeroDuration()) return errors_.LoginTooLate();
  login_ = std::make_shared<std::optional<absl::Status>>();
  timer_ = dispatcher_->loop().After(left, [self = shared_from_this()] { self->OnTimer(); });
  // It runs under this lock or on the loop's thread, so never beside OnTimer.
  auto wake = [login = login_, timer = std::weak_ptr(timer_)](const absl::Status& status) {
    *login = status;
    if (const auto waiting = timer.lock()) waiting->Cancel();
  };
  dispatcher_->logins()->Renew(refused, next_endpoint_, std::move(wake));
  return std::nullopt;
}

Call::MaybeVerdict Call::AfterWait() {
  const Instant now = Now();
  if (login_ == nullptr) {
    // Without an address, any try would fail. The last one is made for the sake of its message.
    const bool waits =
        attempts_ == 0 && dispatcher_->monitor().resolving() && TimeLeft(now.steady) > kShortestTry;
    return waits ? AwaitFirstChoice() : NextTry(now);
  }
  const std::optional<absl::Status> login = *std::exchange(login_, nullptr);
  if (!login.has_value()) return errors_.LoginTooLate();
  if (!login->ok()) {
    if (next_endpoint_.has_value()) Shun(*next_endpoint_);
    return errors_.LoginFailed(*login);
  }
  // A slow login says nothing of the quorum: the rung gets its share of what is left now.
  progress_.deadline = RungDeadline(progress_.rung, now.steady);
  return NextTry(now);
}

Call::Instant Call::Now() const { return {Steady::now(), dispatcher_->clock()->Sample()}; }

void Call::EnterRung(size_t rung, Steady::time_point now) {
  CHECK(rung < spec_.rungs.size());
  progress_ = {.rung = rung, .deadline = RungDeadline(rung, now)};
}

// The rungs below must have their chance: each but the last takes half of what is left.
Call::Steady::time_point Call::RungDeadline(size_t rung, Steady::time_point now) const {
  return IsLast(rung) ? deadline_ : now + (deadline_ - now) / 2;
}

Call::MaybeVerdict Call::NextTry(const Instant& now) {
  if (TimeLeft(now.steady) <= absl::ZeroDuration()) return RungOver(GiveUpReason::kNoTime);
  if (tries_[0].has_value() && tries_[1].has_value()) {
    MakeRoom();
    return std::nullopt;
  }
  if (const std::optional<size_t> endpoint = std::exchange(next_endpoint_, std::nullopt)) {
    StartTry(*endpoint, /*hedge=*/false, now);
    return std::nullopt;
  }
  if (progress_.attempts >= dispatcher_->policy().max_attempts) {
    return RungOver(GiveUpReason::kNoAttemptsLeft);
  }
  const Router::Pay pay = Payment();
  const Router::Choice choice = dispatcher_->router().Choose(
      rung().needs_quorum(), progress_.tried | Pending(), pay, now.boot());
  switch (choice.kind) {
    case Router::Choice::Kind::kPushedBack:
      errors_.OnPushBack(choice.retry_after);
      if (choice.retry_after >= TimeLeft()) return RungOver(GiveUpReason::kPushedBack);
      return Pause(std::max(choice.retry_after, kShortestPause), GiveUpReason::kNoTime);
    case Router::Choice::Kind::kNoBudget:
      return WithoutBudget(choice, now);
    case Router::Choice::Kind::kAllTried:
      return AfterRound(now);
    case Router::Choice::Kind::kTry:
      break;
  }
  StartTry(choice.endpoint, /*hedge=*/false, now).paid = pay != Router::Pay::kFree;
  ArmHedge();
  return std::nullopt;
}

Call::MaybeVerdict Call::AfterRound(const Instant& now) {
  // Only members that are cut off have refused the password, and another was still hashing.
  if (spec_.is_login() && a_try_timed_out_ && !refusal_.ok() && !refused_by_fresh_rights_ &&
      !std::exchange(progress_.swept, true)) {
    progress_.tried.reset();
    return PauseAfterRound();
  }
  if (!refusal_.ok() || spec_.one_round) return RungOver(GiveUpReason::kNoAttemptsLeft);
  // Members that answered "too old" or "behind" will say so again: waiting does not help.
  if (progress_.answered && !rung().linearizable) return RungOver(GiveUpReason::kNoAttemptsLeft);
  // Every endpoint was asked, and none has served anybody for long: waiting will not help.
  if (rung().needs_quorum() && dispatcher_->router().QuorumGivenUp()) {
    return RungOver(GiveUpReason::kNoQuorum);
  }
  // A round is empty if every endpoint is silent, pushes back or has a try under way.
  const bool empty = progress_.tried.none();
  progress_.tried.reset();
  const bool waited = std::exchange(progress_.swept, true);
  return waited && !empty ? NextTry(now) : PauseAfterRound();
}

Call::MaybeVerdict Call::PauseAfterRound() {
  // The budget bounds the load; a longer wait inside one call would only hide a recovery from it.
  return Pause(std::min(dispatcher_->router().Jitter(progress_.waits++), kLongestPause),
               GiveUpReason::kNoTime);
}

Call::MaybeVerdict Call::Pause(absl::Duration delay, GiveUpReason too_long) {
  if (delay >= TimeLeft()) return RungOver(too_long);
  timer_ = dispatcher_->loop().After(delay, [self = shared_from_this()] { self->OnTimer(); });
  return std::nullopt;
}

absl::Duration Call::TryTimeout(absl::Duration left) const {
  // A write that was sent cannot be sent elsewhere, so there is nothing to save time for. Nor is
  // there with a single endpoint.
  if (spec_.at_most_once() || dispatcher_->endpoints().count() == 1 || left <= kShortestTry)
    return left;
  // Nobody was quick: passwords wait in a queue, and who leaves it begins at its end (Auth L4).
  if (spec_.is_login() && progress_.swept) return left / 2;
  return std::max(std::min(dispatcher_->policy().try_timeout, left / 2), kShortestTry);
}

Call::Try& Call::StartTry(size_t endpoint, bool hedge, const Instant& now) {
  const bool second = tries_[0].has_value();
  CHECK(!second || !tries_[1].has_value());
  denied_ = false;
  progress_.tried[endpoint] = true;
  ++progress_.attempts;
  ++attempts_;
  RpcRequest request;
  request.method = spec_.method;
  request.body = spec_.encode(rung());
  // A member without a leader says so at once instead of holding the request: a write then knows
  // that it had no effect, a ladder goes on. All others rather wait out an election there.
  request.require_leader =
      spec_.write ? !spec_.awaits_leader
                  : rung().linearizable && (!IsLast(progress_.rung) || was_unconfirmed_);
  if (rung().bounded()) request.max_age = std::max(rung().max_age, absl::ZeroDuration());
  if (spec_.stamp) request.stamp = spec_.stamp();
  request.why = spec_.why;
  request.stores = &dispatcher_->stores();
  request.started_at = now.steady;
  const absl::Duration left = TimeLeft(now.steady);
  const absl::Duration patience = TryTimeout(left);
  // A member hashes a password for as long as its login lives, so a slow one is given up.
  request.timeout = spec_.is_login() ? patience : left;
  Try& of = tries_[second ? 1 : 0].emplace(Try{.endpoint = endpoint,
                                               .sampled = now.sampled,
                                               .since = hedge ? tries_[0]->since : now.steady,
                                               .timeout = request.timeout,
                                               .number = attempts_,
                                               .hedge = hedge});
  if (patience < request.timeout) of.overdue_at = now.steady + absl::ToChronoNanoseconds(patience);
  const absl::Duration inspect_in = std::min(patience, ProbeRecord::kQuietMin);
  inspect_at_.store(now.steady + absl::ToChronoNanoseconds(inspect_in), std::memory_order_relaxed);
  // Freshness 5. A stamped write's answer may be of any of its tries, so the first one's counts.
  if (!sampled_.has_value()) sampled_ = now.sampled;
  if (const Logins* const logins = dispatcher_->logins()) {
    Logins::IssuedToken pass = logins->current_token();
    of.pass = pass.number;
    of.without_token = pass.token == nullptr;
    // Of a login too: the last token spares the member the hashing (Auth L3).
    const bool bare = pass.number == 0 || (spec_.is_login() && logged_in_again_);
    if (!bare) request.token = std::move(pass.token);
  } else if (logged_in_again_) {
    // No token, but not the one that the batch stream has: the try goes another way.
    request.token = std::make_shared<const base::Secret>();
  }
  dispatcher_->stats().attempts.Add();
  of.address_version = dispatcher_->monitor().AddressVersion(endpoint);
  of.channel = dispatcher_->connections().ForTry(endpoint);
  if (of.channel == nullptr) {
    dispatcher_->loop().After(absl::ZeroDuration(), [self = shared_from_this(), second] {
      RpcReply reply;
      reply.status = {grpc::StatusCode::UNAVAILABLE, kReconnectNotDue};
      reply.sent = false;
      self->OnTryDone(second, reply);
    });
    return of;
  }
  // Under the lock, which the reply's handler takes first: the handle is set before it is cleared.
  of.handle =
      dispatcher_->StartTry(endpoint, of.channel, std::move(request), shared_from_this(), second);
  return of;
}

// The first read of one member's own data, if there is another member.
void Call::ArmHedge() {
  if (!spec_.hedge || rung().linearizable || hedged_attempt_ != 0 ||
      dispatcher_->endpoints().count() == 1) {
    return;
  }
  hedged_attempt_ = attempts_;
  const std::optional<absl::Duration> delay = dispatcher_->router().BeginHedgeable();
  if (delay.has_value() && *delay < TimeLeft()) {
    dispatcher_->hedges().Add(*delay, weak_from_this());
  }
}

// A read that was beaten by its hedge took at least as long as it had been under way.
void Call::NoteReadTime(const Try& of, bool hedge) {
  if (!spec_.hedge || rung().linearizable) return;
  dispatcher_->router().OnReadTime(absl::FromChrono(Steady::now() - of.since));
  if (hedge) dispatcher_->stats().hedges_won.Add();
}

Call::MaybeVerdict Call::HandleReply(const Try& of, RpcReply& reply) {
  const size_t endpoint = of.endpoint;
  if (spec_.fate == nullptr) sampled_ = of.sampled;  // Freshness 5
  // One that this client had no room for says nothing of the endpoint.
  const bool no_room =
      !reply.sent && reply.status.error_code() == grpc::StatusCode::RESOURCE_EXHAUSTED;
  // The budgets are about what servers have to bear: for them a refusal is a request.
  const bool reached = reply.sent || reply.refused_unsent;
  if (!no_room) dispatcher_->connections().OnTry(endpoint, reached);
  // After the first round a try that finds no connection costs its token all the same: in a total
  // outage most calls then fail at once instead of each waiting for its deadline.
  // A replaced store's members are no part of the store that the budget protects. If they cost
  // tokens, three of them would keep an idle client from ever reaching a fourth endpoint.
  const bool is_replaced = Classify(reply.status, {}) == Outcome::kReplaced;
  if ((!reached || is_replaced) && of.paid && !progress_.swept) dispatcher_->router().Refund();
  if (is_replaced && dispatcher_->stores().OnError(endpoint, reply.status.error_message())) {
    progress_.tried.reset();
  }
  if (reached) sent_rung_ = progress_.rung;
  if (!reached && !no_room) dispatcher_->monitor().OnNotConnected(endpoint);
  if (reply.status.ok()) return Success(of, reply);

  const Asked asked{spec_.write, rung().bounded(), !rung().linearizable, reply.sent,
                    reply.retry_after.has_value()};
  const Outcome outcome = Classify(reply.status, asked);
  const absl::Duration waited =
      of.abandoned ? absl::FromChrono(Steady::now() - of.since) : of.timeout;
  const std::string said = reached || no_room
                               ? DescribeFailedAttempt(reply, waited)
                               : DescribeConnectFailure(*dispatcher_, endpoint, reply, waited);
  if (reply.sent && Reached(outcome)) dispatcher_->monitor().OnResponse(endpoint);
  if (outcome == Outcome::kNoLeader || outcome == Outcome::kNoQuorum ||
      outcome == Outcome::kBroken) {
    NoteFailover(/*silence=*/false);
  }
  a_try_timed_out_ |= outcome == Outcome::kTimedOut;
  // Auth was turned on, and the member took this client for whom its certificate names.
  const bool mistaken = of.without_token && AuthWordOf(reply.status) == AuthWord::kDenied;
  if (spec_.fate != nullptr) {
    MaybeVerdict verdict = HandleStamped(endpoint, reply, outcome, said);
    // This stamp is denied for good; the next ones shall not be.
    if (verdict.has_value() && mistaken) {
      dispatcher_->logins()->Renew(of.pass, endpoint, [](const absl::Status&) {});
    }
    if (verdict.has_value()) return verdict;
  }
  if (life_ == Life::kCancelled) {
    if (spec_.at_most_once() && !CertainlyNoEffect(outcome)) {
      return errors_.OutcomeUnknown(endpoint, said);
    }
    return Idle() ? MaybeVerdict(errors_.Cancelled()) : std::nullopt;
  }
  if (outcome == Outcome::kOverloaded && !reply.rate_limit.empty())
    return AwaitRate(endpoint, reply, said);
  Report(endpoint, outcome);
  if (outcome == Outcome::kOverloaded && reply.retry_after.has_value()) {
    dispatcher_->router().OnPushBack(endpoint, *reply.retry_after);
    errors_.OnPushBack(*reply.retry_after);
  }
  if (outcome == Outcome::kNoLogin || mistaken) return HandleNoLogin(of, reply, said);
  if (outcome == Outcome::kRefused && spec_.in_doubt()) {
    // No answer but the stamp's own settles it: another copy may be under way.
    return Again(endpoint, Outcome::kNoQuorum, said);
  }
  if (outcome == Outcome::kRefused) return HandleRefusal(endpoint, reply, said);
  if (spec_.at_most_once() && reply.sent && !CertainlyNoEffect(outcome)) {
    return errors_.OutcomeUnknown(endpoint, said);
  }
  if (outcome == Outcome::kTooOld) errors_.OnTooOld(FreshnessOf(reply, 0));
  return Again(endpoint, outcome, said);
}

// Limits L5. The member is healthy, so other calls keep using it. This write stays with it too,
// because each member has a rate of its own.
Call::MaybeVerdict Call::AwaitRate(size_t endpoint, const RpcReply& reply,
                                   const std::string& said) {
  const absl::Duration wait = reply.retry_after.value_or(kLongestPause);
  Report(endpoint, Outcome::kRefused);
  errors_.OnAttemptFailed(endpoint, Outcome::kOverloaded, /*sent=*/true, said);
  errors_.OnRateLimit(reply.rate_limit, wait);
  if (Busy()) return std::nullopt;
  // An attempt just before the deadline would leave the outcome unknown.
  const absl::Duration spare = TimeLeft() - wait - std::min(spec_.deadline / 4, kLongestPause);
  if (spare < absl::ZeroDuration()) return RungOver(GiveUpReason::kPushedBack);
  --progress_.attempts;
  next_endpoint_ = endpoint;
  return Pause(
      wait + std::min({dispatcher_->router().Jitter(progress_.waits++), kLongestPause, spare}),
      GiveUpReason::kPushedBack);
}

Call::MaybeVerdict Call::HandleRefusal(size_t endpoint, const RpcReply& reply,
                                       const std::string& said) {
  absl::Status refusal = errors_.Rejected(endpoint, reply.status, said);
  // A member that is cut off may not have heard of a grant, or of AuthEnable.
  const bool stale = reply.age.age > kFreshWithin;
  const grpc::StatusCode code = reply.status.error_code();
  const bool auth_off =
      code == grpc::StatusCode::FAILED_PRECONDITION || code == grpc::StatusCode::UNIMPLEMENTED;
  const bool ask_others = spec_.is_login() ? stale || !auth_off  // Auth C2
                                           : stale && AuthWordOf(reply.status) == AuthWord::kDenied;
  if (!ask_others) return refusal;
  if (refusal_.ok() || !stale) refusal_ = std::move(refusal);
  refused_by_fresh_rights_ |= !stale;
  if (stale) Shun(endpoint);
  return Again(endpoint, Outcome::kOldRights, said);
}

Call::MaybeVerdict Call::HandleNoLogin(const Try& of, const RpcReply& reply,
                                       const std::string& said) {
  if (spec_.is_login()) {
    if (std::exchange(logged_in_again_, true)) return HandleRefusal(of.endpoint, reply, said);
    // etcd 3.4 fails a login for the token that it brings along: once more, without.
    next_endpoint_ = of.endpoint;
    return Busy() ? std::nullopt : NextTry(Now());
  }
  errors_.OnAttemptFailed(of.endpoint, Outcome::kNoLogin, /*sent=*/true, said);
  if (Busy()) {
    // Whichever of two tries comes last goes on, and may come here again.
    progress_.tried[of.endpoint] = false;
    return std::nullopt;
  }
  Logins* const logins = dispatcher_->logins();
  if (logins == nullptr) {
    // The certificate may name a user that is younger than the batch stream.
    const bool plain = dispatcher_->endpoints().At(of.endpoint).tls == nullptr;
    if (plain || std::exchange(logged_in_again_, true)) return errors_.NoCredentials();
    next_endpoint_ = of.endpoint;
    return NextTry(Now());
  }
  if (!std::exchange(logged_in_again_, true)) {
    next_endpoint_ = of.endpoint;
    return AwaitLogin(of.pass);
  }
  // It may be this member alone that has gone wrong.
  refusal_ = errors_.LoginFailed(logins->OnNewTokenRejected(said));
  Shun(of.endpoint);
  return NextTry(Now());
}

// The next calls begin elsewhere.
void Call::Shun(size_t endpoint) {
  dispatcher_->router().Report(endpoint, Outcome::kOldRights, /*needs_quorum=*/false);
}

Call::MaybeVerdict Call::HandleStamped(size_t endpoint, const RpcReply& reply, Outcome outcome,
                                       const std::string& said) {
  WriteFate& fate = *spec_.fate;
  fate.in_doubt = doubted_ || AnyTry();
  fate.refusal = SessionWordOf(reply.status);
  const bool by_session = fate.refusal != SessionWord::kNone;
  if (by_session || reply.deduplicated.has_value()) {
    // The store's answer to this stamp, now and for ever.
    dispatcher_->router().Report(endpoint, Outcome::kRefused, rung().needs_quorum());
    return by_session ? errors_.RejectedBySession(endpoint, reply.status)
                      : errors_.Rejected(endpoint, reply.status, said);
  }
  if (reply.sent && !CertainlyNoEffect(outcome)) fate.in_doubt = doubted_ = true;
  return std::nullopt;
}

Call::MaybeVerdict Call::Success(const Try& of, RpcReply& reply) {
  const size_t endpoint = of.endpoint;
  dispatcher_->monitor().OnResponseAt(endpoint, reply.received_at);
  AnswerHeader header;
  if (!spec_.decode(reply, &header)) {
    if (!spec_.write || spec_.harmless) return errors_.Unreadable(endpoint);
    if (spec_.fate != nullptr) spec_.fate->in_doubt = true;
    return errors_.OutcomeUnknown(endpoint, "a response that cannot be parsed");
  }
  const auto revision = static_cast<uint64_t>(std::max<int64_t>(0, header.revision));
  const Freshness fresh = FreshnessOf(reply, revision);
  const protocol::StoreId store = {header.cluster_id, reply.store.incarnation,
                                   reply.store.since_ms};
  // The newer store was seen after the try began, or the member's release checks no requests.
  if (const absl::Status replaced = dispatcher_->stores().Admit(store, endpoint); !replaced.ok()) {
    Report(endpoint, Outcome::kReplaced);
    if (of.paid && !progress_.swept) dispatcher_->router().Refund();  // See HandleReply.
    const std::string said(replaced.message());
    if (!spec_.write || spec_.harmless) return Again(endpoint, Outcome::kReplaced, said);
    // The newer store has the write if it had reached the survivor.
    if (spec_.fate != nullptr) spec_.fate->in_doubt = true;
    return errors_.OutcomeUnknown(endpoint, said);
  }
  if (spec_.store.cluster_id != 0 && store.cluster_id != spec_.store.cluster_id) {
    return errors_.OtherCluster(endpoint, store.cluster_id);
  }
  // Freshness 7: data of another incarnation never merges, for its revisions are others.
  if (spec_.store.known() && store.known() && store.incarnation != spec_.store.incarnation) {
    return errors_.OtherIncarnation(endpoint, store.incarnation);
  }
  const bool confirmed = rung().linearizable && !reply.age.unconfirmed;
  if (spec_.strict && spec_.past_revision == 0 && rung().linearizable && !confirmed) {
    was_unconfirmed_ = true;
    Report(endpoint, Outcome::kNoQuorum);
    return Again(endpoint, Outcome::kNoQuorum, "a response that a quorum has not confirmed");
  }
  if (revision < rung().min_revision) {
    if (confirmed) return errors_.OlderStore(revision, rung().min_revision);
    Report(endpoint, Outcome::kBehind);
    return Again(endpoint, Outcome::kBehind, fmt::format("only at revision {}", revision));
  }
  if (!rung().linearizable && !fresh.Within(rung().max_age)) {
    Report(endpoint, Outcome::kTooOld);
    errors_.OnTooOld(fresh);
    const absl::Duration age = fresh.MaxAge();
    return Again(endpoint, Outcome::kTooOld,
                 age == absl::InfiniteDuration()
                     ? "a response of unknown age"
                     : fmt::format("a response up to {} old", absl::FormatDuration(age)));
  }
  // OrStale's bound holds for an agent's stale answer to a linearizable read too.
  if (rung().linearizable && !confirmed && rung().min_revision == 0 &&
      !fresh.Within(spec_.rungs.back().max_age)) {
    errors_.OnTooOld(fresh);
    return RungOver(GiveUpReason::kNoAttemptsLeft);
  }
  // The next calls should not begin at an endpoint whose overdue try was overtaken.
  for (const std::optional<Try>& other : tries_) {
    if (other.has_value() && other->overdue && other->number < of.number) {
      dispatcher_->router().Report(other->endpoint, Outcome::kTimedOut, /*needs_quorum=*/false);
    }
  }
  Report(endpoint, Outcome::kOk);
  if (confirmed) {
    dispatcher_->router().OnFresh(endpoint);
    gate_ = FreshGate::Pass::kYes;
  }
  return CallAnswer{fresh, revision, store, attempts_, reply.deduplicated.value_or(false)};
}

void Call::Report(size_t endpoint, Outcome outcome) {
  dispatcher_->router().Report(endpoint, outcome, rung().needs_quorum());
  dispatcher_->stats().Count(outcome);
}

Freshness Call::FreshnessOf(const RpcReply& reply, uint64_t header_revision) const {
  Claim claim;
  claim.at = *sampled_;
  reply.age.FillClaim(&claim);
  claim.revision = header_revision;
  if (rung().linearizable && !reply.age.unconfirmed) {
    // Everything acknowledged before the request was sent is in the answer, whoever gave it.
    claim.extra = absl::ZeroDuration();
    claim.proof = Proof::kProven;
  }
  if (spec_.past_revision != 0) {
    claim.revision = spec_.past_revision;
    // What was written since is not in the answer, however fresh the member is.
    if (header_revision != spec_.past_revision) {
      claim.extra = absl::InfiniteDuration();
      claim.proof = Proof::kUnknown;
    }
  }
  return FreshnessAccess::Make(claim, dispatcher_->clock(), dispatcher_->max_clock_slow());
}

Call::MaybeVerdict Call::Again(size_t endpoint, Outcome outcome, const std::string& said) {
  if (life_ == Life::kCancelled) return errors_.Cancelled();
  CHECK(MayDifferElsewhere(outcome));
  errors_.OnAttemptFailed(endpoint, outcome, sent_rung_.has_value(), said);
  if (outcome == Outcome::kTooOld || outcome == Outcome::kBehind) progress_.answered = true;
  if (outcome == Outcome::kOldRights || outcome == Outcome::kReplaced) progress_.answered = true;
  // Whichever of two tries comes last goes on.
  if (Busy()) return std::nullopt;
  return progress_.swept ? PauseAfterRound() : NextTry(Now());
}

Call::MaybeVerdict Call::RungOver(GiveUpReason why) {
  if (!Idle()) {
    // A try that is under way may still succeed, and the call comes back here if it does not.
    const bool hopeless =
        why == GiveUpReason::kNoQuorum || (why == GiveUpReason::kNoAttemptsLeft && !spec_.write);
    for (std::optional<Try>& one : tries_) {
      if (one.has_value() && one->silent && hopeless) Abandon(*one);
    }
    return std::nullopt;
  }
  if (IsLast(progress_.rung)) {
    if (!refusal_.ok() && !spec_.in_doubt()) return refusal_;
    return errors_.GaveUp(why, attempts_, /*skipped=*/gate_ == FreshGate::Pass::kNo);
  }
  if (rung().linearizable) {
    dispatcher_->router().OnNotFresh();
    gate_ = FreshGate::Pass::kYes;
  }
  const Instant now = Now();
  EnterRung(progress_.rung + 1, now.steady);
  return NextTry(now);
}

}  // namespace holdfast::internal
