// Lets requests wait until one of the agent's mirrors (local replicas of key prefixes) has caught
// up with the cluster. A linearizable read waits for the cluster's current revision (Agent R1). The
// response to a write waits until the mirror includes that write (Agent R4).
//
// To learn the current revision, CatchUp sends a revision query to the cluster. At most one query
// is in flight, and its result applies only to the waiters that arrived before it was sent. Memory
// use is bounded, because each waiter is a call and has a deadline.
//
// This class is thread-safe. Callbacks run without a lock held: inside the call, or on the thread
// that delivers a query result, the mirror's thread or the scheduler's thread.
#pragma once

#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/time/time.h"
#include "agent/mirror/position.h"
#include "client/process/scheduler.h"

namespace holdfast::agent {

class CatchUp {
 public:
  // The time limit of a revision query.
  static constexpr absl::Duration kQueryTimeMax = absl::Seconds(2);
  // The default of Dependencies::follow_time_max.
  static constexpr absl::Duration kFollowTimeMax = absl::Seconds(1);
  // The time limit of AwaitWrite.
  static constexpr absl::Duration kWriteWaitMax = absl::Milliseconds(100);
  // The minimum interval between queries that only test whether there is a quorum.
  static constexpr absl::Duration kQueryAgainAfter = absl::Seconds(1);
  static constexpr absl::Duration kNoLeaderAfter = absl::Seconds(3);  // See HasNoLeader.

  enum class Verdict {
    kCurrent,   // The mirror includes every write that was acknowledged before the wait began.
    kNoQuorum,  // No member has reported the cluster's revision.
    kBehind,    // The cluster is ahead, and the mirror has not caught up.
  };
  using Done = absl::AnyInvocable<void(Verdict) &&>;

  struct Dependencies {
    internal::Scheduler* scheduler = nullptr;  // Must be stopped before CatchUp is destroyed.
    // Sends a linearizable query for the cluster's revision. The owner must call OnQueryResult
    // within kQueryTimeMax.
    std::function<void()> send_query;
    // Makes the mirror request watch bookmarks immediately, until it has reached `revision`. Zero
    // requests a single bookmark. A bookmark is a watch response that says up to which revision the
    // watch has had all events.
    std::function<void(int64_t revision)> request_bookmarks;
    // How long the mirror may take to reach the revision that a query has returned. After that, its
    // waiters get kBehind, and no request waits until the mirror has reached that revision.
    absl::Duration follow_time_max = kFollowTimeMax;
  };
  explicit CatchUp(Dependencies deps) : deps_(std::move(deps)) {}

  // Calls `done` when the mirror is current, or when that cannot be confirmed. `timeout` covers
  // both the query and the catching up. While the quorum is known to be missing, the verdict is
  // kNoQuorum at once, unless `timeout` is infinite, in which case the call waits for a query.
  void AwaitCurrent(absl::Duration timeout, Done done);
  // Calls `done` when the mirror includes the write that the cluster has acknowledged at
  // `revision`. It waits for at most kWriteWaitMax. The verdict is kCurrent if the mirror includes
  // the write, and otherwise kBehind.
  void AwaitWrite(int64_t revision, Done done);
  // Returns true if a query has failed and there has been no evidence of a quorum for
  // kNoLeaderAfter (Agent W6). Sends a query if there is no recent evidence.
  bool HasNoLeader();

  // Delivers the result of a revision query, which is the cluster's current position, or nullopt if
  // the query failed.
  void OnQueryResult(std::optional<Position> store);
  // Reports that the mirror now serves the data at the position `mirror`. `rejected` is true if a
  // newer update has failed the mirror's checks, in which case no request waits for it. `age` is
  // the time since a quorum confirmed its data, or infinite if that is not proven.
  void OnPublished(const Position& mirror, bool rejected, absl::Duration age);

 private:
  struct Waiter {
    absl::Duration deadline;
    Done done;
    absl::Duration caller_deadline = {};
    // These apply once it waits for the mirror. `overdue_at` is separate from `deadline`, so that a
    // waiter with a short timeout does not mark the mirror as overdue.
    Position target = {};
    absl::Duration overdue_at = absl::InfiniteDuration();
    bool needs_same_epoch = false;  // The mirror was already at the cluster's revision.
  };
  class LockedScope;

  void StartQuery(LockedScope& scope);
  void WaitForMirror(LockedScope& scope, Waiter waiter);
  void SawQuorum(absl::Duration at);
  void ExpireWaiters();

  const Dependencies deps_;
  std::mutex mutex_;
  Position mirror_;
  Position mirror_at_query_;
  bool rejected_ = false;
  // A position that the mirror failed to reach in time. No request waits until it has reached it.
  std::optional<Position> overdue_;
  int64_t last_store_revision_ = 0;
  bool store_is_busy_ = false;  // The last query returned a higher revision than the one before.

  bool query_in_flight_ = false;
  absl::Duration query_sent_at_ = -absl::InfiniteDuration();
  absl::Duration quorum_seen_at_ = -absl::InfiniteDuration();
  // When a query failed, unless a quorum has been seen since.
  std::optional<absl::Duration> quorum_missing_since_;

  std::vector<Waiter> awaiting_next_query_;
  std::vector<Waiter> awaiting_result_;
  std::vector<Waiter> awaiting_mirror_;
  bool expiry_timer_set_ = false;
};

}  // namespace holdfast::agent
