#include "agent/copy/catch_up.h"

#include <algorithm>
#include <utility>

namespace holdfast::agent {
namespace {

// One periodic timer checks the deadlines of all waiters, because nearly all finish long before
// theirs.
constexpr absl::Duration kSweepEvery = absl::Milliseconds(10);
// Longer than the interval of a mirror's freshness probes, which already prove that there is a
// quorum.
constexpr absl::Duration kAskWhenUnseenFor = absl::Seconds(2);

// Returns true if a position that the mirror has just published satisfies `target`. At the same
// revision, the epochs must not differ. The mirror's epoch may merely be out of date, which the
// next bookmark corrects.
bool Satisfies(const Position& copy, const Position& target) {
  const bool differs = copy.revision == target.revision && copy.epoch != 0 && target.epoch != 0 &&
                       copy.epoch != target.epoch;
  return copy.Reaches(target) && !differs;
}

}  // namespace

// Holds the mutex, and collects the actions that must not run under it. The destructor unlocks the
// mutex and runs them.
class CatchUp::Turn {
 public:
  explicit Turn(CatchUp* owner) : owner_(*owner), lock_(owner->mutex_) {}
  ~Turn() {  // NOLINT(bugprone-exception-escape): no callback throws
    const bool waits =
        !owner_.unasked_.empty() || !owner_.asked_.empty() || !owner_.following_.empty();
    const bool sweep = waits && !std::exchange(owner_.sweeping_, true);
    lock_.unlock();
    const Ports& ports = owner_.ports_;
    if (ask) ports.ask();
    if (hurry.has_value()) ports.hurry(*hurry);
    if (sweep) ports.scheduler->After(kSweepEvery, [owner = &owner_] { owner->Sweep(); });
    for (auto& [done, verdict] : told_) std::move(done)(verdict);
  }
  Turn(const Turn&) = delete;
  Turn& operator=(const Turn&) = delete;

  void Tell(Done done, Verdict verdict) { told_.emplace_back(std::move(done), verdict); }
  // Removes the waiters for which `over` returns true, and completes them with `verdict`.
  template <class Over>
  void TellAll(std::vector<Waiter>& waiters, Verdict verdict, Over over) {
    std::erase_if(waiters, [&](Waiter& waiter) {
      if (!over(waiter)) return false;
      Tell(std::move(waiter.done), verdict);
      return true;
    });
  }

 private:
  CatchUp& owner_;
  std::unique_lock<std::mutex> lock_;
  std::vector<std::pair<Done, Verdict>> told_;

 public:
  const absl::Duration now = owner_.ports_.scheduler->Now();
  bool ask = false;
  std::optional<int64_t> hurry;
};

void CatchUp::AwaitCurrent(absl::Duration patience, Done done) {
  Turn turn(this);
  if (missing_since_.has_value() && patience != absl::InfiniteDuration()) {
    if (turn.now - asked_at_ >= kAskAgainAfter) Ask(turn);
    return turn.Tell(std::move(done), Verdict::kNoQuorum);
  }
  const bool insists = patience == absl::InfiniteDuration();
  const absl::Duration for_answer = insists ? patience : std::min(patience, kQuestionTimeMax);
  unasked_.push_back({turn.now + for_answer, std::move(done), turn.now + patience});
  Ask(turn);
}

void CatchUp::Ask(Turn& turn) {
  if (std::exchange(asking_, true)) return;
  asked_at_ = turn.now;
  copy_when_asked_ = copy_;
  asked_ = std::exchange(unasked_, {});
  turn.ask = true;
  // If the mirror will probably need a freshness probe, send it together with the query, which
  // saves a round trip.
  if (store_is_busy_ && !asked_.empty() && !turn.hurry.has_value()) turn.hurry = 0;
}

void CatchUp::OnAnswer(std::optional<Position> store) {
  Turn turn(this);
  asking_ = false;
  if (store.has_value()) {
    SawQuorum(turn.now);
    if (overdue_.has_value() && overdue_->origin != store->origin) overdue_.reset();
    store_is_busy_ = store->revision > std::exchange(last_answer_, store->revision);
    // The mirror holds only committed data, so a lower revision comes from a store that was rolled
    // back.
    const bool comparable = copy_when_asked_.origin == store->origin;
    if (comparable && copy_when_asked_.revision > store->revision) {
      turn.hurry = 0;
      turn.TellAll(asked_, Verdict::kBehind, [](const Waiter&) { return true; });
    }
    for (Waiter& waiter : std::exchange(asked_, {})) {
      waiter.target = *store;
      waiter.needs_same_epoch = comparable && copy_when_asked_.revision == store->revision;
      // If the mirror has to advance, it does so on a connection whose history was checked, so the
      // epoch need not be compared.
      if (!waiter.needs_same_epoch) waiter.target.epoch = 0;
      waiter.overdue_at = turn.now + ports_.follow_time_max;
      waiter.give_up = std::min(waiter.patient_until, waiter.overdue_at);
      Follow(turn, std::move(waiter));
    }
  } else {
    missing_since_ = turn.now;
    turn.TellAll(asked_, Verdict::kNoQuorum, [](const Waiter&) { return true; });
    turn.TellAll(unasked_, Verdict::kNoQuorum,
                 [](const Waiter& waiter) { return waiter.give_up != absl::InfiniteDuration(); });
  }
  if (!unasked_.empty()) Ask(turn);
}

void CatchUp::AwaitWrite(int64_t revision, Done done) {
  Turn turn(this);
  SawQuorum(turn.now);
  Follow(turn, {turn.now + kWriteWaitMax, std::move(done), {}, {copy_.origin, revision}});
}

void CatchUp::Follow(Turn& turn, Waiter waiter) {
  // A mirror whose connection is broken may hold data from a lost history, even if its epoch is
  // unknown.
  const bool doubtful = waiter.needs_same_epoch && copy_.epoch != waiter.target.epoch;
  if (copy_.Reaches(waiter.target) && !doubtful)
    return turn.Tell(std::move(waiter.done), Verdict::kCurrent);
  turn.hurry = copy_.Reaches(waiter.target) ? 0 : waiter.target.revision;
  if (held_ || overdue_.has_value()) return turn.Tell(std::move(waiter.done), Verdict::kBehind);
  following_.push_back(std::move(waiter));
}

void CatchUp::OnPublished(const Position& copy, bool held, absl::Duration age) {
  Turn turn(this);
  if (overdue_.has_value() && (Satisfies(copy, *overdue_) || copy.origin != copy_.origin)) {
    overdue_.reset();
  }
  copy_ = copy;
  held_ = held;
  SawQuorum(turn.now - age);
  turn.TellAll(following_, Verdict::kCurrent,
               [&copy](const Waiter& waiter) { return Satisfies(copy, waiter.target); });
  turn.TellAll(following_, Verdict::kBehind, [held](const Waiter&) { return held; });
}

void CatchUp::SawQuorum(absl::Duration at) {
  quorum_seen_at_ = std::max(quorum_seen_at_, at);
  if (missing_since_.has_value() && at >= *missing_since_) missing_since_.reset();
}

bool CatchUp::HasNoLeader() {
  Turn turn(this);
  const absl::Duration unseen = turn.now - quorum_seen_at_;
  if (unseen >= kAskWhenUnseenFor && turn.now - asked_at_ >= kAskAgainAfter) Ask(turn);
  return missing_since_.has_value() && unseen >= kNoLeaderAfter;
}

void CatchUp::Sweep() {
  Turn turn(this);
  sweeping_ = false;
  const auto late = [&turn](const Waiter& waiter) { return turn.now >= waiter.give_up; };
  turn.TellAll(unasked_, Verdict::kNoQuorum, late);
  turn.TellAll(asked_, Verdict::kNoQuorum, late);
  turn.TellAll(following_, Verdict::kBehind, [&](const Waiter& waiter) {
    if (turn.now >= waiter.overdue_at) overdue_ = waiter.target;
    return late(waiter);
  });
}

}  // namespace holdfast::agent
