#include "client/call/member_follower.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "base/proto_buffer.h"
#include "base/steady.h"
#include "client/call/channel.h"
#include "client/call/dispatcher.h"
#include "client/call/outcome.h"
#include "client/reach/members_file.h"

namespace holdfast::internal {
namespace {

// How often the first round checks whether the monitor has chosen an endpoint.
constexpr absl::Duration kFirstRoundPollInterval = absl::Milliseconds(5);

}  // namespace

void MemberFollower::Start(bool has_mirrors) {
  const absl::MutexLock lock(&mutex_);
  state_.has_mirrors = has_mirrors;
  state_.ask_at = has_mirrors ? base::SteadyNow() : TimeWithin(kAskSoon);
  if (state_.is_resting) state_.ask_at = TimeWithin(kAskRestingEvery);
  SetTimer();
}

void MemberFollower::Resume() {
  const absl::MutexLock lock(&mutex_);
  SetTimer();
}

void MemberFollower::OnConnectionLost() {
  const absl::MutexLock lock(&mutex_);
  AskWithin(kAskSoon);
}

void MemberFollower::SetResting(bool is_resting) {
  const absl::MutexLock lock(&mutex_);
  if (std::exchange(state_.is_resting, is_resting) && !is_resting)
    AskWithin(state_.is_first_round ? absl::ZeroDuration() : kAskEvery);
}

bool MemberFollower::OnMembersHash(uint64_t hash) {
  const absl::MutexLock lock(&mutex_);
  const uint64_t before = std::exchange(state_.members_hash, hash);
  if (before == hash) return false;
  // The clients of a site see a change at the same time, and each opens a connection for it.
  constexpr int64_t kSteps = 1000;
  const auto step = static_cast<int64_t>(state_.rng.Below(kSteps));
  AskWithin(before == 0 ? absl::ZeroDuration() : kAskEvery / kSteps * step);
  return before != 0;
}

void MemberFollower::AskWithin(absl::Duration pause_max) {
  if (is_asking_) next_pause_max_ = std::min(next_pause_max_, pause_max);
  if (is_asking_ || state_.ask_at == absl::InfiniteDuration()) return;
  state_.ask_at = std::min(state_.ask_at, TimeWithin(pause_max));
  SetTimer();
}

void MemberFollower::Close() {
  std::unique_ptr<ThreadScheduler> writer;
  {
    const absl::MutexLock lock(&mutex_);
    closed_ = true;
    if (timer_ != nullptr) timer_->Cancel();
    if (rpc_ != nullptr) rpc_->Cancel();
    while (timer_ != nullptr || rpc_ != nullptr) ended_.Wait(&mutex_);
    channel_ = nullptr;
    writer = std::move(writer_);
  }
  if (writer != nullptr) writer->FinishAndStop();
}

absl::Duration MemberFollower::TimeWithin(absl::Duration pause_max) {
  constexpr int64_t kSteps = 3000;
  const auto cut = static_cast<int64_t>(state_.rng.Below(kSteps / 3));
  return base::SteadyNow() + pause_max / kSteps * (kSteps - cut);
}

void MemberFollower::SetTimer() {
  if (closed_ || state_.ask_at == absl::InfiniteDuration()) return;
  if (timer_ != nullptr) return timer_->Cancel();  // That runs OnTimer, which sets it again.
  timer_ = loop_.After(state_.ask_at - base::SteadyNow(), [this] { OnTimer(); });
}

void MemberFollower::OnTimer() {
  {
    const absl::MutexLock lock(&mutex_);
    timer_ = nullptr;
    if (closed_) return ended_.SignalAll();
    const absl::Duration now = base::SteadyNow();
    if (dispatcher_.monitor().choosing())
      state_.ask_at = std::max(state_.ask_at, now + kFirstRoundPollInterval);
    if (now < state_.ask_at) return SetTimer();
    is_asking_ = true;
    has_logged_in_ = false;
    next_pause_max_ = absl::InfiniteDuration();
    asked_.reset();
    const Logins* const logins = dispatcher_.logins();
    const bool is_first = std::exchange(state_.is_first_round, false);
    if (!is_first || logins == nullptr || logins->current_token().number != 0) return AskNext();
    // The first call will log in. Only a client that stays idle has to do that for the list.
    if (!state_.has_mirrors) return EndRound(kAskEvery);
  }
  LogIn(/*rejected=*/0, /*one_round=*/true);  // The mirrors share this login.
}

void MemberFollower::LogIn(uint64_t rejected, bool one_round) {
  const auto resume = [this](const absl::Status& status) {
    const absl::MutexLock lock(&mutex_);
    if (closed_) return;
    has_logged_in_ = true;
    if (status.ok()) return AskNext();
    EndRound(absl::IsUnauthenticated(status) ? kAskSeldomEvery : kAskEvery);
  };
  dispatcher_.logins()->Renew(rejected, std::nullopt, resume, one_round);
}

void MemberFollower::AskNext() {
  const std::optional<size_t> endpoint = dispatcher_.monitor().BestToAsk(asked_);
  if (!endpoint.has_value()) {
    const absl::Duration pause_max = state_.is_resting ? kAskSeldomEvery : kAskEvery;
    const absl::Duration pause = std::min(state_.retry_pause, pause_max);
    state_.retry_pause = 2 * pause;
    return EndRound(pause);
  }
  asked_[*endpoint] = true;
  const Logins* const logins = dispatcher_.logins();
  const Logins::IssuedToken token =
      logins != nullptr ? logins->current_token() : Logins::IssuedToken();
  // A member without a leader may have been removed long ago.
  rpc_ = Rpc::Start(&loop_, ChannelTo(*endpoint),
                    {.method = Method::kMemberList,
                     .body = {},
                     .require_leader = true,
                     .timeout = kListDeadline,
                     .token = token.token,
                     .stores = &dispatcher_.stores(),
                     .follows_members = true},
                    [this, index = *endpoint, number = token.number](RpcReply reply) {
                      OnReply(index, number, reply);
                    });
}

// The connection of the calls is no option: a failure on it would delay their next attempt.
std::shared_ptr<grpc::Channel> MemberFollower::ChannelTo(size_t endpoint) {
  if (std::shared_ptr<grpc::Channel> of_probes = dispatcher_.monitor().ProbeChannelTo(endpoint)) {
    channel_ = nullptr;
    return of_probes;
  }
  if (channel_ == nullptr || channel_endpoint_ != endpoint ||
      channel_->GetState(/*try_to_connect=*/false) != GRPC_CHANNEL_READY) {
    channel_ = MakeChannel(dispatcher_.endpoints().At(endpoint), Dialing::kLessAndLess);
    channel_endpoint_ = endpoint;
  }
  return channel_;
}

void MemberFollower::OnReply(size_t endpoint, uint64_t token_number, RpcReply& reply) {
  {
    const absl::MutexLock lock(&mutex_);
    rpc_ = nullptr;
    if (closed_) return ended_.SignalAll();
    if (reply.status.ok()) return TakeList(endpoint, reply);
    const Outcome outcome = Classify(reply.status, {.serializable = true, .sent = reply.sent});
    if (outcome == Outcome::kRefused) return EndRound(kAskSeldomEvery);
    if (outcome != Outcome::kNoLogin) {
      channel_ = nullptr;
      // No call or mirror may be talking to the members, which alone decide about the store.
      if (state_.is_resting) dispatcher_.stores().OnError(endpoint, reply.status.error_message());
      if (!Reached(outcome)) dispatcher_.monitor().OnNotConnected(endpoint);
      return AskNext();
    }
    if (dispatcher_.logins() == nullptr || has_logged_in_) return EndRound(kAskSeldomEvery);
    asked_[endpoint] = false;
  }
  LogIn(token_number, /*one_round=*/false);
}

void MemberFollower::TakeList(size_t endpoint, RpcReply& reply) {
  etcdserverpb::MemberListResponse list;
  if (!base::ParseFromBuffer(reply.body, &list)) return AskNext();
  const EndpointList& endpoints = dispatcher_.endpoints();
  std::optional<MemberListVerdict> verdict =
      JudgeMemberList(list, endpoints.At(endpoint), endpoints.configured(), state_.learned.known(),
                      dispatcher_.stores().own_incarnation());
  if (!verdict.has_value()) return AskNext();
  const bool concerns_file = !verdict->members.urls.empty() || !state_.learned.known().urls.empty();
  state_.learned.Use(std::move(verdict->members), [this](size_t index, const Endpoint& learned) {
    dispatcher_.connections().SetLearned(index, learned);
    dispatcher_.monitor().SetLearned(index, learned);
  });
  if (concerns_file) Save();
  state_.retry_pause = kAskSoon;
  const absl::Duration pause = verdict->is_indirect ? kAskSeldomEvery : kAskEvery;
  EndRound(state_.is_resting ? kAskRestingEvery : pause);
}

// This runs after every list, so that a file that was deleted or could not be written comes back.
void MemberFollower::Save() {
  if (state_.learned.dir().empty() || std::exchange(is_save_queued_, true)) return;
  if (writer_ == nullptr) writer_ = std::make_unique<ThreadScheduler>("hf-members");
  writer_->Post([this, dir = state_.learned.dir()] {
    KnownMembers members;
    {
      const absl::MutexLock lock(&mutex_);
      is_save_queued_ = false;
      members = state_.learned.known();
    }
    // Errors are ignored: the mirrors report a failing disk, and the URLs stay in memory.
    WriteMembersFile(dir, dispatcher_.endpoints().configured(), members).IgnoreError();
  });
}

void MemberFollower::EndRound(absl::Duration pause_max) {
  is_asking_ = false;
  if (pause_max > kAskEvery) channel_ = nullptr;
  state_.ask_at = TimeWithin(std::min(next_pause_max_, pause_max));
  SetTimer();
}

}  // namespace holdfast::internal
