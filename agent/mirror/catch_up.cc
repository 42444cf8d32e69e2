#include "agent/mirror/catch_up.h"

#include <algorithm>
#include <utility>

namespace holdfast::agent {
namespace {

// One periodic timer checks the deadlines of all waiters, because nearly all finish long before
// theirs.
constexpr absl::Duration kSweepEvery = absl::Milliseconds(10);
// Longer than the interval of a mirror's freshness probes, which already prove that there is a
// quorum.
constexpr absl::Duration kQueryWhenUnseenFor = absl::Seconds(2);

// Returns true if a position that the mirror has just published satisfies `target`. At the same
// revision, the epochs must not differ. The mirror's epoch may merely be out of date, which the
// next bookmark corrects.
bool Satisfies(const Position& mirror, const Position& target) {
  const bool differs = mirror.revision == target.revision && mirror.epoch != 0 &&
                       target.epoch != 0 && mirror.epoch != target.epoch;
  return mirror.Reaches(target) && !differs;
}

}  // namespace

// Holds the mutex, and collects the actions that must not run under it. The destructor unlocks the
// mutex and runs them.
class CatchUp::LockedScope {
 public:
  explicit LockedScope(CatchUp* owner) : owner_(*owner), lock_(owner->mutex_) {}
  ~LockedScope() {  // NOLINT(bugprone-exception-escape): no callback throws
    const bool waits = !owner_.awaiting_next_query_.empty() || !owner_.awaiting_result_.empty() ||
                       !owner_.awaiting_mirror_.empty();
    const bool sweep = waits && !std::exchange(owner_.expiry_timer_set_, true);
    lock_.unlock();
    const Dependencies& deps = owner_.deps_;
    if (send_query) deps.send_query();
    if (request_bookmarks.has_value()) deps.request_bookmarks(*request_bookmarks);
    if (sweep) deps.scheduler->After(kSweepEvery, [owner = &owner_] { owner->ExpireWaiters(); });
    for (auto& [done, verdict] : completed_) std::move(done)(verdict);
  }
  LockedScope(const LockedScope&) = delete;
  LockedScope& operator=(const LockedScope&) = delete;

  void Complete(Done done, Verdict verdict) { completed_.emplace_back(std::move(done), verdict); }
  // Removes the waiters for which `over` returns true, and completes them with `verdict`.
  template <class Over>
  void CompleteIf(std::vector<Waiter>& waiters, Verdict verdict, Over over) {
    std::erase_if(waiters, [&](Waiter& waiter) {
      if (!over(waiter)) return false;
      Complete(std::move(waiter.done), verdict);
      return true;
    });
  }

 private:
  CatchUp& owner_;
  std::unique_lock<std::mutex> lock_;
  std::vector<std::pair<Done, Verdict>> completed_;

 public:
  const absl::Duration now = owner_.deps_.scheduler->Now();
  bool send_query = false;
  std::optional<int64_t> request_bookmarks;
};

void CatchUp::AwaitCurrent(absl::Duration timeout, Done done) {
  LockedScope scope(this);
  if (quorum_missing_since_.has_value() && timeout != absl::InfiniteDuration()) {
    if (scope.now - query_sent_at_ >= kQueryAgainAfter) StartQuery(scope);
    return scope.Complete(std::move(done), Verdict::kNoQuorum);
  }
  const bool waits_for_quorum = timeout == absl::InfiniteDuration();
  const absl::Duration query_timeout =
      waits_for_quorum ? timeout : std::min(timeout, kQueryTimeMax);
  awaiting_next_query_.push_back({scope.now + query_timeout, std::move(done), scope.now + timeout});
  StartQuery(scope);
}

void CatchUp::StartQuery(LockedScope& scope) {
  if (std::exchange(query_in_flight_, true)) return;
  query_sent_at_ = scope.now;
  mirror_at_query_ = mirror_;
  awaiting_result_ = std::exchange(awaiting_next_query_, {});
  scope.send_query = true;
  // If the mirror will probably need a freshness probe, send it together with the query, which
  // saves a round trip.
  if (store_is_busy_ && !awaiting_result_.empty() && !scope.request_bookmarks.has_value())
    scope.request_bookmarks = 0;
}

void CatchUp::OnQueryResult(std::optional<Position> store) {
  LockedScope scope(this);
  query_in_flight_ = false;
  if (store.has_value()) {
    SawQuorum(scope.now);
    if (overdue_.has_value() && overdue_->origin != store->origin) overdue_.reset();
    store_is_busy_ = store->revision > std::exchange(last_store_revision_, store->revision);
    // The mirror holds only committed data, so a lower revision comes from a store that was rolled
    // back.
    const bool comparable = mirror_at_query_.origin == store->origin;
    if (comparable && mirror_at_query_.revision > store->revision) {
      scope.request_bookmarks = 0;
      scope.CompleteIf(awaiting_result_, Verdict::kBehind, [](const Waiter&) { return true; });
    }
    for (Waiter& waiter : std::exchange(awaiting_result_, {})) {
      waiter.target = *store;
      waiter.needs_same_epoch = comparable && mirror_at_query_.revision == store->revision;
      // If the mirror has to advance, it does so on a connection whose history was checked, so the
      // epoch need not be compared.
      if (!waiter.needs_same_epoch) waiter.target.epoch = 0;
      waiter.overdue_at = scope.now + deps_.follow_time_max;
      waiter.deadline = std::min(waiter.caller_deadline, waiter.overdue_at);
      WaitForMirror(scope, std::move(waiter));
    }
  } else {
    quorum_missing_since_ = scope.now;
    scope.CompleteIf(awaiting_result_, Verdict::kNoQuorum, [](const Waiter&) { return true; });
    scope.CompleteIf(awaiting_next_query_, Verdict::kNoQuorum, [](const Waiter& waiter) {
      return waiter.deadline != absl::InfiniteDuration();
    });
  }
  if (!awaiting_next_query_.empty()) StartQuery(scope);
}

void CatchUp::AwaitWrite(int64_t revision, Done done) {
  LockedScope scope(this);
  SawQuorum(scope.now);
  WaitForMirror(scope,
                {scope.now + kWriteWaitMax, std::move(done), {}, {mirror_.origin, revision}});
}

void CatchUp::WaitForMirror(LockedScope& scope, Waiter waiter) {
  // A mirror whose connection is broken may hold data from a lost history, even if its epoch is
  // unknown.
  const bool doubtful = waiter.needs_same_epoch && mirror_.epoch != waiter.target.epoch;
  if (mirror_.Reaches(waiter.target) && !doubtful)
    return scope.Complete(std::move(waiter.done), Verdict::kCurrent);
  scope.request_bookmarks = mirror_.Reaches(waiter.target) ? 0 : waiter.target.revision;
  if (rejected_ || overdue_.has_value())
    return scope.Complete(std::move(waiter.done), Verdict::kBehind);
  awaiting_mirror_.push_back(std::move(waiter));
}

void CatchUp::OnPublished(const Position& mirror, bool rejected, absl::Duration age) {
  LockedScope scope(this);
  if (overdue_.has_value() && (Satisfies(mirror, *overdue_) || mirror.origin != mirror_.origin)) {
    overdue_.reset();
  }
  mirror_ = mirror;
  rejected_ = rejected;
  SawQuorum(scope.now - age);
  scope.CompleteIf(awaiting_mirror_, Verdict::kCurrent,
                   [&mirror](const Waiter& waiter) { return Satisfies(mirror, waiter.target); });
  scope.CompleteIf(awaiting_mirror_, Verdict::kBehind,
                   [rejected](const Waiter&) { return rejected; });
}

void CatchUp::SawQuorum(absl::Duration at) {
  quorum_seen_at_ = std::max(quorum_seen_at_, at);
  if (quorum_missing_since_.has_value() && at >= *quorum_missing_since_)
    quorum_missing_since_.reset();
}

bool CatchUp::HasNoLeader() {
  LockedScope scope(this);
  const absl::Duration unseen = scope.now - quorum_seen_at_;
  if (unseen >= kQueryWhenUnseenFor && scope.now - query_sent_at_ >= kQueryAgainAfter)
    StartQuery(scope);
  return quorum_missing_since_.has_value() && unseen >= kNoLeaderAfter;
}

void CatchUp::ExpireWaiters() {
  LockedScope scope(this);
  expiry_timer_set_ = false;
  const auto late = [&scope](const Waiter& waiter) { return scope.now >= waiter.deadline; };
  scope.CompleteIf(awaiting_next_query_, Verdict::kNoQuorum, late);
  scope.CompleteIf(awaiting_result_, Verdict::kNoQuorum, late);
  scope.CompleteIf(awaiting_mirror_, Verdict::kBehind, [&](const Waiter& waiter) {
    if (scope.now >= waiter.overdue_at) overdue_ = waiter.target;
    return late(waiter);
  });
}

}  // namespace holdfast::agent
