// Tracks the cluster's time, by which keys expire. It polls the wall clocks of the voting members,
// and responds to the polls of other members.
//
// Thread-safe.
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
#include "server/request/response_helpers.h"

namespace holdfast::server {

class ClusterClock {
 public:
  // The time between polls while the clocks agree and the membership is unchanged.
  static constexpr absl::Duration kPollInterval = absl::Seconds(10);
  // How long a poll waits for a member's response.
  static constexpr absl::Duration kPollTimeout = absl::Seconds(3);
  static constexpr size_t kWaitingMax = 10000;  // The most pending calls of WhenSettled.

  explicit ClusterClock(const MemberContext& member);
  ~ClusterClock() { Stop(); }
  ClusterClock(const ClusterClock&) = delete;
  ClusterClock& operator=(const ClusterClock&) = delete;

  // Returns nullopt unless a majority of the voters has responded recently.
  std::optional<ClusterTime> Now() const;
  // Returns the time up to which keys may be deleted, or nullopt if that is unknown.
  std::optional<absl::Time> DeletableUntil() const;
  // Returns true once the clocks agree closely enough to compute a TTL, or once kPollTimeout has
  // passed since this member's first poll. Waiting any longer would not help.
  bool IsSettled() const;
  // Calls `done` once: with OK as soon as IsSettled(), or with an error if the member stops or
  // kWaitingMax calls are waiting already.
  using Done = absl::AnyInvocable<void(absl::Status) &&>;
  void WhenSettled(Done done);

  // Idempotent.
  void Stop();

 private:
  struct State;  // Shared with response callbacks, which may run after Stop.

  void Tick();
  void PollVoters();

  const MemberContext member_;
  const std::shared_ptr<State> state_;
  base::Ticker ticker_;  // Declared last, because it uses the members above.
};

}  // namespace holdfast::server
