#include "server/expiry/cluster_clock.h"

#include <algorithm>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "server/peers/peers.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

constexpr absl::Duration kClockTick = absl::Seconds(1);
// A reply has the time rounded down to this unit.
constexpr absl::Duration kReplyResolution = absl::Milliseconds(1);

}  // namespace

struct ClusterClock::State {
  State(const base::Runtime* runtime, NodeId self) : runtime(runtime), self(self) {}

  absl::Duration UptimeNow() const { return absl::Nanoseconds(runtime->Sample().boot_ns); }
  // The time of the boot by this member's wall clock, which changes when that clock is set.
  absl::Time BootTime() const { return runtime->WallTime() - UptimeNow(); }
  bool HasClockJumped(absl::Time boot_time) const {
    return absl::AbsDuration(BootTime() - boot_time) > PolledTime::kTolerance;
  }

  // REQUIRES: `mutex` is held.
  std::optional<ClusterTime> Now(const raft::Membership& voters) {
    const absl::Duration uptime = UptimeNow();
    if (voters.voters.size() == 1 && voters.IsVoter(self) && voters.voters_outgoing.empty()) {
      const absl::Time wall = runtime->WallTime();
      time.SetVoters(voters.voters);
      time.Update({wall, wall}, uptime);
      boot_time_of_result = wall - uptime;
    }
    return time.At(uptime);
  }

  // REQUIRES: `mutex` is held.
  bool IsCertain() {
    const std::optional<ClusterTime> now = membership != nullptr ? Now(*membership) : std::nullopt;
    return now.has_value() && now->IsAgreed();
  }
  // REQUIRES: `mutex` is held.
  bool IsSettled() { return UptimeNow() - first_polled_at >= kPollTimeout || IsCertain(); }

  // Calls the waiters' callbacks if their wait is over.
  void NotifyIfSettled() {
    std::vector<Done> ready;
    absl::Status status;
    {
      const std::lock_guard lock(mutex);
      // Uses ErrNoLeader because nothing was proposed. ErrStopped would leave that in doubt.
      if (stopped || membership == nullptr) status = ErrNoLeader();
      if (!status.ok() || IsSettled()) ready.swap(waiting);
    }
    for (Done& done : ready) std::move(done)(status);
  }

  const base::Runtime* const runtime;
  const NodeId self;
  std::mutex mutex;
  PolledTime time;
  std::shared_ptr<const raft::Membership> membership;  // The membership at the last poll.
  absl::Duration polled_at = -absl::InfiniteDuration();
  absl::Time boot_time_of_result;
  absl::Duration first_polled_at = absl::InfiniteDuration();
  std::vector<Done> waiting;
  bool stopped = false;
};

ClusterClock::ClusterClock(const MemberContext& member)
    : member_(member),
      state_(std::make_shared<State>(member.runtime, member.ids.self)),
      ticker_(member_.runtime, kClockTick, [this] { Tick(); }) {
  kAskTime.Serve(member.peers->messenger(),
                 [this](const PeerCallRef& call, const raft::v1::TimeRequest&) {
                   raft::v1::TimeReply reply;
                   reply.set_cluster_id(member_.ids.cluster_id);
                   reply.set_member_id(member_.ids.self.value);
                   reply.set_unix_ms(absl::ToUnixMillis(member_.runtime->WallTime()));
                   kAskTime.Respond(call, reply);
                 });
}

std::optional<ClusterTime> ClusterClock::Now() const {
  const std::lock_guard lock(state_->mutex);
  if (state_->membership == nullptr) return std::nullopt;
  return state_->Now(*state_->membership);
}

std::optional<absl::Time> ClusterClock::DeletableUntil() const {
  if (!Now().has_value()) return std::nullopt;
  const std::lock_guard lock(state_->mutex);
  if (state_->HasClockJumped(state_->boot_time_of_result)) return std::nullopt;
  return state_->time.DeletableAt(state_->UptimeNow());
}

bool ClusterClock::IsSettled() const {
  const std::lock_guard lock(state_->mutex);
  return state_->IsSettled();
}

void ClusterClock::WhenSettled(Done done) {
  std::unique_lock lock(state_->mutex);
  if (state_->waiting.size() >= kWaitingMax) {
    lock.unlock();
    return std::move(done)(ErrTooManyRequests());
  }
  state_->waiting.push_back(std::move(done));
  const bool needs_poll = !state_->stopped && state_->membership == nullptr;
  lock.unlock();
  if (needs_poll) PollVoters();
  state_->NotifyIfSettled();
}

void ClusterClock::Stop() {
  ticker_.Stop();
  {
    const std::lock_guard lock(state_->mutex);
    state_->stopped = true;
  }
  state_->NotifyIfSettled();
}

void ClusterClock::Tick() {
  const std::shared_ptr<const raft::Membership> membership = member_.node->status().membership;
  if (membership == nullptr) return;
  std::unique_lock lock(state_->mutex);
  // A new store gets format 4 with its first quorum. Earlier polls would use up the time that the
  // first TTL may wait for the clocks.
  if (state_->membership == nullptr && !member_.machine->has_attributes()) return;
  const bool due = state_->membership == nullptr || *state_->membership != *membership ||
                   state_->UptimeNow() - state_->polled_at >= kPollInterval ||
                   !state_->IsCertain() || state_->HasClockJumped(state_->boot_time_of_result);
  lock.unlock();
  if (due) PollVoters();
  state_->NotifyIfSettled();
}

void ClusterClock::PollVoters() {
  const std::shared_ptr<const raft::Membership> membership = member_.node->status().membership;
  if (membership == nullptr) return;
  {
    const std::lock_guard lock(state_->mutex);
    state_->membership = membership;
    state_->polled_at = state_->UptimeNow();
    state_->first_polled_at = std::min(state_->first_polled_at, state_->polled_at);
  }
  const auto votes = std::make_shared<ClockVotes>();
  const absl::Duration asked_at = state_->UptimeNow();
  const absl::Time wall = member_.runtime->WallTime();
  const absl::Duration read_at = state_->UptimeNow();
  votes->Record(member_.ids.self, wall, read_at, read_at - asked_at);
  for (const NodeId id : member_.peers->Others()) {
    if (!membership->IsVoter(id)) continue;
    const auto record = [state = state_, votes, membership, id, asked_at,
                         boot_time =
                             wall - read_at](const absl::StatusOr<raft::v1::TimeReply>& reply) {
      if (!reply.ok() || state->HasClockJumped(boot_time)) return;
      {
        const std::lock_guard lock(state->mutex);
        const absl::Duration now = state->UptimeNow();
        votes->Record(id, absl::FromUnixMillis(reply->unix_ms()), now,
                      now - asked_at + kReplyResolution);
        const std::optional<ClusterTime> result = votes->TimeAt(asked_at, *membership);
        if (!result.has_value()) return;
        state->time.SetVoters(membership->voters);
        state->time.Update(*result, asked_at);
        state->boot_time_of_result = boot_time;
      }
      state->NotifyIfSettled();
    };
    member_.peers->Ask(kAskTime, id, {}, kPollTimeout, record);
  }
}

}  // namespace holdfast::server
