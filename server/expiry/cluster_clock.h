// Asks the voters for their wall clocks, and tells them this member's. It asks only once the store
// has keys with attributes, so other clusters have no such traffic.
//
// Threads: all.
#pragma once

#include <memory>
#include <optional>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/timer.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/expiry/clock_votes.h"
#include "server/request/answer.h"

namespace holdfast::server {

class ClusterClock {
 public:
  static constexpr absl::Duration kAskInterval = absl::Seconds(10);
  static constexpr absl::Duration kAskTimeout = absl::Seconds(3);
  static constexpr size_t kWaitingMax = 10000;

  explicit ClusterClock(const MemberContext& member);
  ~ClusterClock() { Stop(); }
  ClusterClock(const ClusterClock&) = delete;
  ClusterClock& operator=(const ClusterClock&) = delete;

  // nullopt: no majority has been heard.
  std::optional<ClusterTime> Now() const;
  // True once the time is certain enough for a TTL, or the voters have had kAskTimeout to answer
  // this member's first question. It is not worth waiting longer than that.
  bool IsSettled() const;
  // Calls `done` once: with OK as soon as IsSettled(), or with an error if the member stops.
  using Done = absl::AnyInvocable<void(absl::Status) &&>;
  void WhenSettled(Done done);

  // Idempotent.
  void Stop();

 private:
  struct State;  // shared with the answers, which may come after Stop

  void Tick();
  void AskVoters();

  const MemberContext member_;
  const std::shared_ptr<State> state_;
  base::Ticker ticker_;  // last: it uses everything above
};

}  // namespace holdfast::server
