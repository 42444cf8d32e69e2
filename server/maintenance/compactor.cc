#include "server/maintenance/compactor.h"

#include <algorithm>
#include <atomic>
#include <utility>

#include "base/check.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/strings.h"
#include "base/timer.h"
#include "server/apply/marker_keys.h"
#include "server/maintenance/history_limits.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

using Mode = CompactionPolicy::Mode;

CompactionSchedule::CompactionSchedule(const CompactionPolicy& policy, absl::Duration now)
    : policy_(policy), last_try_(now), last_done_(now) {
  switch (policy.mode) {
    case Mode::kPeriodic:
      interval_ = std::min(policy.period, kIntervalMax);
      sample_interval_ = interval_ / kSamplesPerInterval;
      break;
    case Mode::kRevision:
      interval_ = sample_interval_ = kRevisionInterval;
      break;
    case Mode::kDefault:
    case Mode::kOff:
      interval_ = sample_interval_ = policy.period / kDefaultIntervalsPerPeriod;
      break;
  }
  CHECK(sample_interval_ > absl::ZeroDuration());
}

void CompactionSchedule::TakeSample(absl::Duration now, int64_t revision) {
  if (!samples_.empty() && now - samples_.back().at < sample_interval_) return;
  samples_.push_back({now, revision});
  // Of those that are old enough only the newest counts.
  while (samples_.size() > 1 && now - samples_[1].at >= policy_.period) samples_.pop_front();
  if (policy_.mode != Mode::kDefault) return;
  horizon_ = std::exchange(next_horizon_, std::max<int64_t>(Target(now, revision), 0));
}

int64_t CompactionSchedule::RevisionBefore(absl::Duration now) const {
  int64_t revision = 0;
  for (const Sample& sample : samples_) {
    if (now - sample.at < policy_.period) break;
    revision = sample.revision;
  }
  return revision;
}

int64_t CompactionSchedule::Target(absl::Duration now, int64_t revision) const {
  switch (policy_.mode) {
    case Mode::kOff:
      return 0;
    case Mode::kPeriodic:
      return RevisionBefore(now);
    case Mode::kRevision:
      return revision - policy_.revisions;
    case Mode::kDefault:
      return std::min(RevisionBefore(now), revision - policy_.revisions);
  }
  return 0;
}

std::optional<int64_t> CompactionSchedule::Tick(absl::Duration now, const State& state) {
  if (policy_.mode == Mode::kOff) return std::nullopt;
  if (policy_.mode != Mode::kRevision) TakeSample(now, state.revision);
  if (under_way_ || !state.proposes) return std::nullopt;
  if (now - last_try_ < sample_interval_) return std::nullopt;
  const absl::Duration wait =
      first_ && policy_.mode == Mode::kPeriodic ? policy_.period : interval_;
  if (now - last_done_ < wait) return std::nullopt;
  last_try_ = now;
  const int64_t compacted = std::max<int64_t>(state.compact_revision, 0);
  int64_t target = state.keeps_revisions ? Target(now, state.revision) : RevisionBefore(now);
  if (target > compacted && state.restrain != nullptr) target = state.restrain(target);
  if (target <= compacted) {
    // Nothing was written since, or all of it stays. In etcd, too, that counts as done.
    if (target > 0) OnDone(now, true);
    return std::nullopt;
  }
  under_way_ = true;
  return target;
}

void CompactionSchedule::OnDone(absl::Duration now, bool done) {
  under_way_ = false;
  if (!done) return;
  last_done_ = now;
  first_ = false;
}

class Compactor::Impl {
 public:
  Impl(const MemberContext& member, const Options& options, HistoryFigures* figures)
      : options_(options),
        keeps_more_(options.policy.mode == Mode::kDefault && options.history_bytes > 0),
        member_(member),
        figures_(figures),
        schedule_(options.policy, Now()),
        timer_(member_.runtime, [this] {
          Tick();
          return std::min(hurries_ ? kHurriedLookInterval : kLookInterval,
                          schedule_.sample_interval());
        }) {
    timer_.Wake();
  }

  ~Impl() { Stop(); }

  void Stop() {
    stopping_ = true;
    timer_.Stop();
  }

 private:
  // A follower whose data is older may not know of a rollback that has begun.
  static constexpr absl::Duration kFollowerAgeMax = absl::Seconds(2);
  static constexpr absl::Duration kLookInterval = absl::Seconds(1);
  static constexpr absl::Duration kHurriedLookInterval = absl::Milliseconds(100);

  // Shared with the pipeline's callback, which may come after Stop.
  struct Answer {
    std::atomic<bool> there = false;
    absl::Status status;  // before `there` is set
  };

  absl::Duration Now() const { return member_.runtime->Now(); }

  void Tick() {
    if (answer_ != nullptr && answer_->there.load()) {
      // Somebody else's compaction went further: as good.
      const bool done = answer_->status.ok() || answer_->status == ErrCompacted();
      if (done) {
        LOG_INFO("compacted to revision {}", target_);
      } else {
        LOG_WARN("the compaction to revision {} will be retried: {}", target_,
                 base::Message(answer_->status));
      }
      schedule_.OnDone(Now(), done);
      if (!done) urgent_retry_at_ = Now() + kLookInterval;
      answer_ = nullptr;
    }
    FreeSpace();
    const std::optional<int64_t> target = Look();
    if (!target.has_value()) return;
    target_ = *target;
    answer_ = std::make_shared<Answer>();
    command::v1::Command command;
    command.set_by_member(true);
    command.mutable_compaction()->set_revision(*target);
    member_.pipeline->Propose(std::move(command), [answer = answer_](ApplyResult result) {
      answer->status = std::move(result.status);
      answer->there.store(true);
    });
  }

  void FreeSpace() {
    const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
    const int64_t compacted = store->applied().compact_revision;
    // Store S6: only a flush lets segments go, and the next one may be further away than the quota.
    if (flushed_ != compacted && store->FlushFits()) {
      flushed_ = compacted;
      const absl::Status status = store->Flush().status();
      if (!status.ok()) return member_.on_fatal(status);
    }
    using Pace = storage::MvccStore::Pace;
    while (!stopping_ && store->FreeSpace(hurries_ ? Pace::kAtOnce : Pace::kGently)) {
    }
  }

  std::optional<int64_t> Look() {
    const storage::AppliedState applied = member_.machine->applied_state();
    const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
    const uint64_t bytes = store->history_bytes(applied.compact_revision);
    const auto disk = ReadDiskSpace(options_.data_dir);
    const uint64_t bytes_max =
        keeps_more_ ? std::min(options_.history_bytes,
                               SpaceForHistory(options_.space, disk, store->current_bytes(), bytes))
                    : 0;
    const bool leading = member_.node->status().role == raft::Role::kLeader;
    const auto restrain = [&](int64_t furthest) {
      if (keeps_more_) furthest = CompactionTo(*store, bytes_max, furthest);
      return BeforeRepairs(*store, std::min(furthest, options_.needed_from()));
    };
    std::optional<int64_t> target =
        schedule_.Tick(Now(), {.revision = applied.revision,
                               .compact_revision = applied.compact_revision,
                               .proposes = leading && answer_ == nullptr,
                               .keeps_revisions = !keeps_more_,
                               .restrain = restrain});
    if (!target.has_value()) target = MakeRoom(*store, disk.value_or(DiskSpace()).total_bytes);
    figures_->counted_max = CountedHistoryMax(*store);
    figures_->bytes = bytes;
    figures_->bytes_max = bytes_max;
    figures_->horizon = keeps_more_ ? schedule_.horizon() : 0;
    return target;
  }

  // A rollback that has stalled keeps all later history for a day, so the quota must limit that.
  uint64_t CountedHistoryMax(storage::MvccStore& store) const {
    if (options_.policy.mode != Mode::kDefault) return UINT64_MAX;
    if (options_.space.quota_bytes <= 0) return HistoryFloor(UINT64_MAX);
    const auto quota = static_cast<uint64_t>(options_.space.quota_bytes);
    for (const RollbackMarker& marker :
         ReadRollbackMarkers(*store.NewView(), member_.machine->incarnation())
             .value_or(std::vector<RollbackMarker>())) {
      if (LimitCompactionForRollbacks(INT64_MAX, {marker}, member_.runtime->WallTime()) <
              INT64_MAX &&
          store.history_bytes(marker.mod_revision + 1) / 2 > quota)
        return UINT64_MAX;
    }
    return HistoryFloor(quota);
  }

  static int64_t CompactionTo(const storage::MvccStore& store, uint64_t bytes, int64_t furthest) {
    return SmallestCompaction(store.applied().compact_revision, furthest, bytes,
                              [&store](int64_t from) { return store.history_bytes(from); });
  }

  // Carries out PlanSpace, and returns the compaction that it asks for, if any.
  std::optional<int64_t> MakeRoom(storage::MvccStore& store, uint64_t disk_bytes) {
    const storage::AppliedState applied = store.applied();
    SpaceUse use = options_.measure();
    const bool is_tight = use.room < 4 * use.margin;
    hurries_ = std::exchange(last_revision_, applied.revision) != applied.revision && is_tight;
    if (!is_tight) return std::nullopt;
    const auto bytes_from = [&](int64_t revision) {
      return static_cast<int64_t>(
          store.history_bytes(std::max(revision, applied.compact_revision)));
    };
    const int64_t bytes = bytes_from(0);
    // The newest revision can always be undone. It may be a deletion by mistake.
    const int64_t recent_end = BeforeRepairs(store, applied.revision - 1);
    const int64_t old_end =
        std::min({recent_end, schedule_.RevisionBefore(Now()), options_.needed_from()});
    if (options_.policy.mode == Mode::kDefault) {
      use.old_history = bytes - bytes_from(old_end);
      use.recent_history =
          bytes - use.old_history -
          std::max(bytes_from(recent_end), static_cast<int64_t>(HistoryFloor(disk_bytes)));
    }
    const SpacePlan plan = PlanSpace(use);
    options_.free_local_space(plan);
    const int64_t freed = plan.old_history + plan.recent_history;
    if (freed == 0 || answer_ != nullptr || Now() < urgent_retry_at_ || !IsCurrent())
      return std::nullopt;
    if (freed < use.margin / 16) return std::nullopt;  // A compaction costs every member a flush.
    const int64_t target =
        CompactionTo(store, bytes - freed, plan.recent_history > 0 ? recent_end : old_end);
    if (target <= applied.compact_revision) return std::nullopt;
    if (plan.recent_history > 0) {
      ++figures_->early_compactions;
      WarnOfShortHistory(bytes);
    }
    return target;
  }

  static void WarnOfShortHistory(uint64_t bytes) {
    static base::LogLimit limit;
    if (const auto left_out = limit.Allow()) {
      LOG_WARN(
          "space is short, and the history takes {} MiB, so recent revisions are compacted too: "
          "a rollback cannot reach them any more{}",
          bytes >> 20, base::SuppressedSuffix(*left_out));
    }
  }

  bool IsCurrent() const {
    const std::optional<raft::Claim> claim = member_.node->claim();
    return claim.has_value() && claim->AgeAt(member_.runtime->Sample()) <= kFollowerAgeMax;
  }

  int64_t BeforeRepairs(storage::MvccStore& store, int64_t furthest) const {
    const absl::StatusOr<std::vector<RollbackMarker>> repairs =
        ReadRollbackMarkers(*store.NewView(), member_.machine->incarnation());
    if (repairs.ok())
      return LimitCompactionForRollbacks(furthest, *repairs, member_.runtime->WallTime());
    LOG_WARN("skipping compaction, because unfinished rollbacks cannot be looked up: {}",
             base::Message(repairs.status()));
    return 0;
  }

  const Options options_;
  const bool keeps_more_;  // than the schedule would, for its size
  const MemberContext member_;
  HistoryFigures* const figures_;
  std::atomic<bool> stopping_ = false;
  // The timer's thread.
  CompactionSchedule schedule_;
  int64_t target_ = 0;
  int64_t last_revision_ = 0;
  bool hurries_ = false;  // Writes are filling the disk.
  absl::Duration urgent_retry_at_ = -absl::InfiniteDuration();
  int64_t flushed_ = 0;  // the compact revision that the last flush of ours had
  std::shared_ptr<Answer> answer_;
  base::Timer timer_;  // last: it uses everything above
};

Compactor::Compactor(const MemberContext& member, const Options& options, HistoryFigures* figures)
    : impl_(std::make_unique<Impl>(member, options, figures)) {}
Compactor::~Compactor() = default;
void Compactor::Stop() { impl_->Stop(); }

}  // namespace holdfast::server
