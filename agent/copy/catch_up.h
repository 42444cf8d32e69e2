// Who waits until one copy is as far as the store: linearizable reads (Agent R1), and the answers
// to writes (Agent R4).
//
// One question is under way at a time, and counts only for those who came before it was sent.
// Why nothing grows: each waiter is a call, and has a deadline.
// Threads: all. Callbacks run under no lock: inside the call, or on the thread of an answer, of the
// mirror or of the scheduler.
#pragma once

#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/time/time.h"
#include "agent/copy/position.h"
#include "client/disk/scheduler.h"

namespace holdfast::agent {

class CatchUp {
 public:
  static constexpr absl::Duration kQuestionTimeMax = absl::Seconds(2);
  static constexpr absl::Duration kFollowTimeMax = absl::Seconds(1);
  static constexpr absl::Duration kWriteWaitMax = absl::Milliseconds(100);
  static constexpr absl::Duration kAskAgainAfter = absl::Seconds(1);
  static constexpr absl::Duration kNoLeaderAfter = absl::Seconds(3);  // Agent W6

  enum class Verdict {
    kCurrent,   // the copy shows every write that was acknowledged before the wait began
    kNoQuorum,  // nobody has said how far the store is
    kBehind,    // the store is further, and the copy does not follow
  };
  using Done = absl::AnyInvocable<void(Verdict) &&>;

  struct Ports {
    internal::Scheduler* scheduler = nullptr;  // stopped before this goes
    // Asks the store for its revision, linearizably. OnAnswer follows within kQuestionTimeMax.
    std::function<void()> ask;
    std::function<void(int64_t revision)> hurry;  // as MirrorImpl::Hurry
    absl::Duration follow_time_max = kFollowTimeMax;
  };
  explicit CatchUp(Ports ports) : ports_(std::move(ports)) {}

  // `patience`: for all of it. With an infinite one it waits for a question also while the quorum
  // is missing.
  void AwaitCurrent(absl::Duration patience, Done done);
  // The store has acknowledged a write at this revision.
  void AwaitWrite(int64_t revision, Done done);
  // True once nothing has shown a quorum for kNoLeaderAfter. Asks, if nothing has lately.
  bool HasNoLeader();

  void OnAnswer(std::optional<Position> store);
  // `held`: a newer set was refused. `age`: proven; else infinite.
  void OnPublished(const Position& copy, bool held, absl::Duration age);

 private:
  struct Waiter {
    absl::Duration give_up;
    Done done;
    absl::Duration patient_until = {};
    // Once it follows. A short patience does not make the copy overdue.
    Position target = {};
    absl::Duration overdue_at = absl::InfiniteDuration();
    bool needs_same_epoch = false;  // The copy was at the store's revision already.
  };
  class Turn;

  void Ask(Turn& turn);
  void Follow(Turn& turn, Waiter waiter);
  void SawQuorum(absl::Duration at);
  void Sweep();

  const Ports ports_;
  std::mutex mutex_;
  Position copy_;
  Position copy_when_asked_;
  bool held_ = false;
  // The copy was waited for in vain: nobody waits again until it is there.
  std::optional<Position> overdue_;
  int64_t last_answer_ = 0;
  bool store_is_busy_ = false;  // the last answer was beyond the one before

  bool asking_ = false;
  absl::Duration asked_at_ = -absl::InfiniteDuration();
  absl::Duration quorum_seen_at_ = -absl::InfiniteDuration();
  std::optional<absl::Duration>
      missing_since_;  // when a question failed; nothing has shown one since

  std::vector<Waiter> unasked_;
  std::vector<Waiter> asked_;
  std::vector<Waiter> following_;
  bool sweeping_ = false;
};

}  // namespace holdfast::agent
