// Asks a member for the list of members now and then, and gives the client their URLs as further
// endpoints (docs/internals/client.md, "Following the members").
//
// A round asks one endpoint after the other, until one of them has a leader. Its requests are no
// calls: they take nothing from the retry budget, and are not counted.
//
// All methods are thread-safe. The lock order is: the follower's, the monitor's.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include <grpcpp/channel.h>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "base/rng.h"
#include "client/call/event_loop.h"
#include "client/call/rpc.h"
#include "client/config/endpoint.h"
#include "client/process/scheduler.h"
#include "client/reach/learned_endpoints.h"

namespace holdfast::internal {

class Dispatcher;

class MemberFollower {
 public:
  // The longest time between two rounds. Each pause is up to a third shorter.
  static constexpr absl::Duration kAskEvery = absl::Seconds(30);
  // The same after a denial, and behind an agent or a tunnel.
  static constexpr absl::Duration kAskSeldomEvery = absl::Minutes(10);
  // The same after a lost connection, and before the first round of a client without mirrors. The
  // pause after a round without a list starts here too, and doubles up to kAskEvery.
  static constexpr absl::Duration kAskSoon = absl::Milliseconds(1500);
  static constexpr absl::Duration kListDeadline = absl::Seconds(3);
  // The longest time between two rounds while a site agent feeds the client's mirrors.
  static constexpr absl::Duration kAskRestingEvery = absl::Hours(1);

  // What a client keeps while it is disconnected for a fork.
  struct State {
    State(EndpointList* list, SeenStores* stores, std::string dir, uint64_t seed)
        : learned(list, stores, std::move(dir), seed), rng(seed) {}

    LearnedEndpoints learned;
    base::Rng rng;
    absl::Duration ask_at = absl::InfiniteDuration();  // By the steady clock. Infinite until Start.
    absl::Duration retry_pause = kAskSoon;
    bool has_mirrors = false;
    bool is_first_round = true;
    bool is_resting = false;
    uint64_t members_hash = 0;  // As a site agent has named it last.
  };

  // All three must outlive this object, which does nothing until Start or Resume.
  MemberFollower(Dispatcher* dispatcher, EventLoop* loop, State* state)
      : dispatcher_(*dispatcher), loop_(*loop), state_(*state) {}

  // A client with mirrors asks at once, so that even a short job keeps its saved URLs current. One
  // that rests waits for OnMembersHash instead. Call this after its disk caches have told it which
  // store is its own.
  void Start(bool has_mirrors);
  // Continues where the previous follower of `state` was closed.
  void Resume();
  // Reports that a connection has ended, which may mean that its member has been removed.
  void OnConnectionLost();
  // A follower rests while a site agent feeds the mirrors. It then asks only once an hour, and when
  // the site agent's hash of the members has changed, for which OnMembersHash returns true.
  void SetResting(bool is_resting);
  bool OnMembersHash(uint64_t hash);
  // Waits for the request and for disk writes. Call it once before the monitor is closed, and not
  // on the loop's thread.
  void Close();

 private:
  void OnTimer();
  void OnReply(size_t endpoint, uint64_t token_number, RpcReply& reply);
  // Continues the round after a login. REQUIRES: mutex_ is not held, and is_asking_.
  void LogIn(uint64_t rejected, bool one_round);
  void AskNext() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  std::shared_ptr<grpc::Channel> ChannelTo(size_t endpoint) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void TakeList(size_t endpoint, RpcReply& reply) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Save() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void EndRound(absl::Duration pause_max) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Duration TimeWithin(absl::Duration pause_max) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void SetTimer() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void AskWithin(absl::Duration pause_max) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  Dispatcher& dispatcher_;
  EventLoop& loop_;

  absl::Mutex mutex_;
  absl::CondVar ended_;
  State& state_ ABSL_GUARDED_BY(mutex_);
  bool is_asking_ ABSL_GUARDED_BY(mutex_) = false;
  // What AskWithin has asked for during this round.
  absl::Duration next_pause_max_ ABSL_GUARDED_BY(mutex_) = absl::InfiniteDuration();
  bool has_logged_in_ ABSL_GUARDED_BY(mutex_) = false;  // During this round.
  EndpointFlags asked_ ABSL_GUARDED_BY(mutex_);         // During this round.
  std::shared_ptr<Rpc> rpc_ ABSL_GUARDED_BY(mutex_);
  // To an endpoint that has no connection for probes. It is kept only while it works.
  std::shared_ptr<grpc::Channel> channel_ ABSL_GUARDED_BY(mutex_);
  size_t channel_endpoint_ ABSL_GUARDED_BY(mutex_) = 0;
  // Writes the file. It is started by the first learned URL, and has at most one write queued.
  std::unique_ptr<ThreadScheduler> writer_ ABSL_GUARDED_BY(mutex_);
  bool is_save_queued_ ABSL_GUARDED_BY(mutex_) = false;
  std::shared_ptr<EventLoop::Timer> timer_ ABSL_GUARDED_BY(mutex_);
  bool closed_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace holdfast::internal
