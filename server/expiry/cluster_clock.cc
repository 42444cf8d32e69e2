#include "server/expiry/cluster_clock.h"

#include <algorithm>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "absl/time/clock.h"
#include "base/clock.h"
#include "server/peers/peer_calls.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

constexpr absl::Duration kClockTick = absl::Seconds(1);

absl::Duration UptimeNow() { return absl::Nanoseconds(base::RealClock::Get()->Sample().boot_ns); }

}  // namespace

struct ClusterClock::State {
  // REQUIRES: `mutex` is held.
  std::optional<ClusterTime> Now(const raft::Membership& voters) {
    const absl::Duration uptime = UptimeNow();
    votes.Record(self, absl::Now(), uptime);
    return votes.At(uptime, voters);
  }

  // REQUIRES: `mutex` is held.
  bool IsCertain() {
    const std::optional<ClusterTime> now = membership != nullptr ? Now(*membership) : std::nullopt;
    return now.has_value() && now->latest - now->earliest <= kClockDoubtMax;
  }
  // REQUIRES: `mutex` is held.
  bool IsSettled() { return UptimeNow() - first_asked_at >= kAskTimeout || IsCertain(); }

  // Answers the waiters if their wait is over.
  void Settle() {
    std::vector<Done> over;
    absl::Status status;
    {
      const std::lock_guard lock(mutex);
      // Nothing was proposed, which ErrStopped would leave open.
      if (stopped || membership == nullptr) status = ErrNoLeader();
      if (!status.ok() || IsSettled()) over.swap(waiting);
    }
    for (Done& done : over) std::move(done)(status);
  }

  std::mutex mutex;
  NodeId self;
  ClockVotes votes;
  std::shared_ptr<const raft::Membership> membership;  // that was asked last
  absl::Duration asked_at = -absl::InfiniteDuration();
  absl::Duration first_asked_at = absl::InfiniteDuration();
  std::vector<Done> waiting;
  bool stopped = false;
};

ClusterClock::ClusterClock(const MemberIds& ids, const raft::RaftNode* node,
                           const KvStateMachine* machine, Messenger* messenger)
    : ids_(ids),
      node_(node),
      machine_(machine),
      messenger_(messenger),
      state_([&ids] {
        auto state = std::make_shared<State>();
        state->self = ids.self;
        return state;
      }()),
      ticker_(base::Runtime::System(), kClockTick, [this] { Tick(); }) {
  kAskTime.Serve(messenger, [ids](const LinkCallRef& call, const raft::v1::TimeRequest&) {
    raft::v1::TimeReply reply;
    reply.set_cluster_id(ids.cluster_id);
    reply.set_member_id(ids.self.value);
    reply.set_unix_ms(absl::ToUnixMillis(absl::Now()));
    kAskTime.Answer(call, reply);
  });
}

std::optional<ClusterTime> ClusterClock::Now() const {
  const std::lock_guard lock(state_->mutex);
  if (state_->membership == nullptr) return std::nullopt;
  return state_->Now(*state_->membership);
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
  const bool asks = !state_->stopped && state_->membership == nullptr;
  lock.unlock();
  if (asks) AskVoters();
  state_->Settle();
}

void ClusterClock::Stop() {
  ticker_.Stop();
  {
    const std::lock_guard lock(state_->mutex);
    state_->stopped = true;
  }
  state_->Settle();
}

void ClusterClock::Tick() {
  if (!machine_->has_attributes()) return;
  const std::shared_ptr<const raft::Membership> membership = node_->status().membership;
  if (membership == nullptr) return;
  std::unique_lock lock(state_->mutex);
  const bool due = state_->membership == nullptr || *state_->membership != *membership ||
                   UptimeNow() - state_->asked_at >= kAskInterval || !state_->IsCertain();
  lock.unlock();
  if (due) AskVoters();
  state_->Settle();
}

void ClusterClock::AskVoters() {
  const std::shared_ptr<const raft::Membership> membership = node_->status().membership;
  if (membership == nullptr) return;
  {
    const std::lock_guard lock(state_->mutex);
    state_->membership = membership;
    state_->asked_at = UptimeNow();
    state_->first_asked_at = std::min(state_->first_asked_at, state_->asked_at);
  }
  for (const auto& [id, urls] : membership->peer_urls) {
    if (id == ids_.self || !membership->IsVoter(id)) continue;
    const auto record = [state = state_, member = id,
                         cluster = ids_.cluster_id](const std::vector<std::string>& messages) {
      raft::v1::TimeReply reply;
      // Somebody else may have the member's address by now.
      if (!reply.ParseFromString(messages.front()) || reply.cluster_id() != cluster ||
          reply.member_id() != member.value) {
        return;
      }
      {
        const std::lock_guard lock(state->mutex);
        state->votes.Record(member, absl::FromUnixMillis(reply.unix_ms()), UptimeNow());
      }
      state->Settle();
    };
    for (const std::string& url : urls) {
      const LinkCallRef call = kAskTime.Ask(messenger_, {url, id}, {}, kAskTimeout);
      call->Listen({record, [call](const absl::Status& /*end*/) {}});
    }
  }
}

}  // namespace holdfast::server
