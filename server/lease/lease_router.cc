#include "server/lease/lease_router.h"

#include <algorithm>
#include <array>
#include <deque>
#include <iterator>
#include <string>
#include <utility>
#include <vector>

#include "base/steady.h"
#include "server/peers/peers.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

// Of renewals and of questions: the index of each lane.
enum Kind : size_t { kRenew = 0, kTimes = 1, kKinds = 2 };

using Batch = absl::StatusOr<std::vector<LeaseTime>>;

LeaseTime FromWire(int64_t ttl_s) {
  if (ttl_s == 0) return {};
  return {
      .granted_s = ttl_s, .left_ms = std::max<int64_t>(ttl_s, 0) * 1000, .ask_again = ttl_s < 0};
}

template <class Reply>
absl::Status RefusalIn(const absl::StatusOr<Reply>& reply) {
  if (!reply.ok()) return absl::UnavailableError(reply.status().message());
  return {static_cast<absl::StatusCode>(reply->code()), reply->text()};
}

// Of a call that is over.
Batch ResultOf(Kind kind, const PeerCallRef& call) {
  std::vector<LeaseTime> times;
  if (kind == kRenew) {
    const auto reply = kAskRenew.Await(call);
    if (absl::Status refusal = RefusalIn(reply); !refusal.ok()) return refusal;
    for (const int64_t ttl_s : reply->ttl_s()) times.push_back(FromWire(ttl_s));
  } else {
    const auto reply = kAskTimes.Await(call);
    if (absl::Status refusal = RefusalIn(reply); !refusal.ok()) return refusal;
    for (const auto& one : reply->times()) {
      times.push_back({.granted_s = one.granted_s(), .left_ms = one.left_ms()});
    }
  }
  return times;
}

}  // namespace

struct LeaseRouter::State {
  struct Item {
    int64_t id = 0;
    Done done;
    absl::Duration start;
    absl::Duration not_before = {};
  };
  struct Ended {
    Kind kind;
    std::vector<Item> items;
    Batch result;
    bool over_the_wire = false;
  };

  State(const MemberContext& member, Lessor* lessor, const Options& options)
      : member(member), lessor(lessor), options(options) {}

  const MemberContext member;
  Lessor* const lessor;
  const Options options;

  std::mutex mutex;
  base::SteadyCondVar wake;
  bool stopping = false;
  bool awake = false;
  size_t waiting = 0;  // not answered yet, wherever they are
  std::array<std::vector<Item>, kKinds> added;
  std::vector<Ended> ended;

  void End(Ended end) {
    const std::lock_guard lock(mutex);
    ended.push_back(std::move(end));
    if (!std::exchange(awake, true)) wake.Signal();
  }
};

// What the thread owns.
class LeaseRouter::Loop {
 public:
  explicit Loop(std::shared_ptr<State> state) : state_(std::move(state)) {}
  void Run();

 private:
  using Item = State::Item;

  void TakeInbox(bool wait);
  bool Stopping() const;
  absl::Duration Pause() const;
  void Dispatch(Kind kind, const raft::NodeStatus& status);
  std::vector<Item> TakeDue(Kind kind);
  void AskHere(Kind kind, std::vector<Item> items);
  void AskLeader(Kind kind, const Messenger::Destination& leader, std::vector<Item> items);
  void Finish(State::Ended ended);
  void GiveUpLate(Kind kind, const raft::NodeStatus& status);
  void Answer(Item item, absl::StatusOr<LeaseTime> result);
  void AnswerAllStopped();

  const std::shared_ptr<State> state_;
  // In the order of their coming, those to be tried again in front.
  std::array<std::deque<Item>, kKinds> queues_;
  std::array<bool, kKinds> in_flight_ = {};
  std::array<PeerCallRef, kKinds> calls_;
  size_t url_number_ = 0;  // which of the leader's URLs is tried
};

LeaseRouter::LeaseRouter(const MemberContext& member, Lessor* lessor, const Options& options)
    : state_(std::make_shared<State>(member, lessor, options)) {
  thread_.Start(member.runtime, "hf-renewals", [state = state_] { Loop(state).Run(); });
}

void LeaseRouter::Renew(int64_t id, Done done) { Add(/*renew=*/true, id, std::move(done)); }
void LeaseRouter::Times(int64_t id, Done done) { Add(/*renew=*/false, id, std::move(done)); }

void LeaseRouter::Add(bool renew, int64_t id, Done done) {
  absl::Status refusal;
  {
    const std::lock_guard lock(state_->mutex);
    if (state_->stopping) {
      refusal = ErrStopped();
    } else if (state_->waiting >= kQueuedMax) {
      refusal = ErrTooManyRequests();
    } else {
      ++state_->waiting;
      state_->added[renew ? kRenew : kTimes].push_back(
          {id, std::move(done), state_->member.runtime->Now()});
      if (!std::exchange(state_->awake, true)) state_->wake.Signal();
      return;
    }
  }
  std::move(done)(refusal);
}

void LeaseRouter::Stop() {
  {
    const std::lock_guard lock(state_->mutex);
    state_->stopping = true;
    state_->awake = true;
    state_->wake.Signal();
  }
  thread_.Join();
}

// ---------------------------------------------------------------- the thread

void LeaseRouter::Loop::Run() {
  while (!Stopping()) {
    TakeInbox(/*wait=*/true);
    const raft::NodeStatus status = state_->member.node->status();
    for (const Kind kind : {kRenew, kTimes}) {
      GiveUpLate(kind, status);
      Dispatch(kind, status);
    }
  }
  AnswerAllStopped();
}

absl::Duration LeaseRouter::Loop::Pause() const {
  const bool waiting = !queues_[kRenew].empty() || !queues_[kTimes].empty();
  return waiting ? kRetryInterval : absl::Seconds(10);
}

bool LeaseRouter::Loop::Stopping() const {
  const std::lock_guard lock(state_->mutex);
  return state_->stopping;
}

void LeaseRouter::Loop::TakeInbox(bool wait) {
  std::array<std::vector<Item>, kKinds> added;
  std::vector<State::Ended> ended;
  {
    std::unique_lock lock(state_->mutex);
    if (wait) state_->wake.WaitFor(&lock, Pause(), [this] { return state_->awake; });
    state_->awake = false;
    added.swap(state_->added);
    ended.swap(state_->ended);
  }
  for (const Kind kind : {kRenew, kTimes}) {
    std::move(added[kind].begin(), added[kind].end(), std::back_inserter(queues_[kind]));
  }
  for (State::Ended& one : ended) Finish(std::move(one));
}

void LeaseRouter::Loop::GiveUpLate(Kind kind, const raft::NodeStatus& status) {
  const absl::Duration now = state_->member.runtime->Now();
  const Options& options = state_->options;
  const bool leaderless = !status.leader && status.leaderless >= options.leaderless_max;
  std::deque<Item>& queue = queues_[kind];
  if (leaderless) {
    for (Item& item : std::exchange(queue, {})) Answer(std::move(item), ErrNoLeader());
    return;
  }
  // By age, but for those that were put back in front, which are older.
  while (!queue.empty() && now - queue.front().start >= options.timeout) {
    Answer(std::move(queue.front()), ErrTimeout());
    queue.pop_front();
  }
}

void LeaseRouter::Loop::Dispatch(Kind kind, const raft::NodeStatus& status) {
  if (in_flight_[kind] || !status.leader) return;
  const bool here = status.leader == state_->member.ids.self;
  const auto urls = status.membership->peer_urls.find(status.leader);
  if (!here && (urls == status.membership->peer_urls.end() || urls->second.empty())) return;
  std::vector<Item> items = TakeDue(kind);
  if (items.empty()) return;
  in_flight_[kind] = true;
  if (here) {
    AskHere(kind, std::move(items));
  } else {
    AskLeader(kind, {urls->second[url_number_ % urls->second.size()], status.leader},
              std::move(items));
  }
}

std::vector<LeaseRouter::State::Item> LeaseRouter::Loop::TakeDue(Kind kind) {
  const absl::Duration now = state_->member.runtime->Now();
  std::deque<Item>& queue = queues_[kind];
  std::vector<Item> items;
  std::deque<Item> later;
  while (!queue.empty() && items.size() < Lessor::kAskIdsMax) {
    Item item = std::move(queue.front());
    queue.pop_front();
    if (item.not_before > now) {
      later.push_back(std::move(item));
    } else {
      items.push_back(std::move(item));
    }
  }
  queue.insert(queue.begin(), std::make_move_iterator(later.begin()),
               std::make_move_iterator(later.end()));
  return items;
}

void LeaseRouter::Loop::AskHere(Kind kind, std::vector<Item> items) {
  std::vector<int64_t> ids;
  ids.reserve(items.size());
  for (const Item& item : items) ids.push_back(item.id);
  state_->lessor->Ask(std::move(ids), kind == kRenew,
                      [state = state_, kind, items = std::move(items)](Batch result) mutable {
                        state->End({kind, std::move(items), std::move(result)});
                      });
}

void LeaseRouter::Loop::AskLeader(Kind kind, const Messenger::Destination& leader,
                                  std::vector<Item> items) {
  const NodeId hop = state_->member.peers->next_hop(leader.member);
  // A relay is connected already, so it needs no URL.
  const Messenger::Destination to = hop == leader.member ? leader : Messenger::Destination{"", hop};
  const auto ask = [&](const auto& question, auto request) {
    request.set_cluster_id(state_->member.ids.cluster_id);
    request.set_to(leader.member.value);
    for (const Item& item : items) request.add_ids(item.id);
    return question.Ask(state_->member.peers->messenger(), to, request, kCallTimeout);
  };
  const PeerCallRef call = kind == kRenew ? ask(kAskRenew, raft::v1::RenewLeasesRequest())
                                          : ask(kAskTimes, raft::v1::LeaseTimesRequest());
  calls_[kind] = call;
  auto done = [state = state_, kind, call, items = std::move(items)](const absl::Status&) mutable {
    state->End({kind, std::move(items), ResultOf(kind, call), /*over_the_wire=*/true});
  };
  call->Listen({.on_end = std::move(done)});
}

void LeaseRouter::Loop::Finish(State::Ended ended) {
  const Kind kind = ended.kind;
  in_flight_[kind] = false;
  calls_[kind].reset();
  const bool whole = ended.result.ok() && ended.result->size() == ended.items.size();
  // The leader's refusal for too much is the caller's answer; everything else is tried again.
  if (absl::IsResourceExhausted(ended.result.status())) {
    for (Item& item : ended.items) Answer(std::move(item), ended.result.status());
    return;
  }
  if (!whole && ended.over_the_wire) ++url_number_;
  const absl::Duration again = state_->member.runtime->Now() + kRetryInterval;
  std::vector<Item> later;
  for (size_t i = 0; i < ended.items.size(); ++i) {
    Item& item = ended.items[i];
    if (whole && !(*ended.result)[i].ask_again) {
      Answer(std::move(item), (*ended.result)[i]);
    } else {
      item.not_before = again;
      later.push_back(std::move(item));
    }
  }
  queues_[kind].insert(queues_[kind].begin(), std::make_move_iterator(later.begin()),
                       std::make_move_iterator(later.end()));
}

void LeaseRouter::Loop::Answer(Item item, absl::StatusOr<LeaseTime> result) {
  {
    const std::lock_guard lock(state_->mutex);
    --state_->waiting;
  }
  std::move(item.done)(std::move(result));
}

void LeaseRouter::Loop::AnswerAllStopped() {
  for (const PeerCallRef& call : calls_) {
    if (call != nullptr) call->Cancel(ErrStopped());
  }
  // A cancelled call ends at once; what the lessor has, it answers at its own Stop at the latest.
  while (in_flight_[kRenew] || in_flight_[kTimes]) TakeInbox(/*wait=*/true);
  TakeInbox(/*wait=*/false);
  for (std::deque<Item>& queue : queues_) {
    for (Item& item : std::exchange(queue, {})) Answer(std::move(item), ErrStopped());
  }
}

}  // namespace holdfast::server
