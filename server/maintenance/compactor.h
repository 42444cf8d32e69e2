// Automatic compaction: how much history is kept, and when the rest goes.
//
//   periodic  etcd's: what is older than the period goes, every hour, or every period if that is
//             shorter. The revision of that time is known from samples, ten of them an interval.
//   revision  etcd's: every five minutes everything but the newest so many revisions goes.
//   default   (no flag) of what is older than kDefaultPeriod, as much goes as the history takes
//             more than --history-bytes. If that is 0, all of it goes but the newest
//             kDefaultRevisions. When the disk is short, more of it goes (space_plan.h).
//   off
// None passes what an unfinished rollback still has to read.
// The leader proposes, and a follower that the quorum needs and whose disk is short. All
// sample, so that a new leader knows what the old one did. Compaction is one entry in the log, and
// nobody waits for it. Every member flushes behind one, and frees the space.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "absl/time/time.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/config/compaction_policy.h"
#include "server/maintenance/space_guard.h"
#include "server/request/request_pipeline.h"
#include "server/request/response_helpers.h"

namespace holdfast::server {

// When and what, and nothing else: the time is told, so that tests make it.
// Threads: one.
class CompactionSchedule {
 public:
  // etcd's numbers.
  static constexpr absl::Duration kIntervalMax = absl::Hours(1);  // periodic
  static constexpr int kSamplesPerInterval = 10;
  static constexpr absl::Duration kRevisionInterval = absl::Minutes(5);
  // Of the default: once a minute.
  static constexpr int kDefaultIntervalsPerPeriod = 15;

  // `now`: since any instant that stays the same, never going back.
  CompactionSchedule(const CompactionPolicy& policy, absl::Duration now);

  // To be called often; the revision to compact to, if it is time. Then OnDone follows, and until
  // then nothing else comes.
  struct State {
    int64_t revision = 0;          // the newest
    int64_t compact_revision = 0;  // the last compaction
    bool proposes = false;
    bool keeps_revisions = true;  // Of the default. If false, only the period protects history.
    // Asked when a compaction is due: how far it may go, `furthest` at most. Null: all the way.
    std::function<int64_t(int64_t furthest)> restrain = nullptr;
  };
  std::optional<int64_t> Tick(absl::Duration now, const State& state);
  // Not done: it is tried again with the next sample.
  void OnDone(absl::Duration now, bool done);

  // The newest revision that was old enough at `now`; 0: none is known.
  int64_t RevisionBefore(absl::Duration now) const;
  absl::Duration sample_interval() const { return sample_interval_; }
  // Of the default: up to here it would have compacted by now, were it not restrained. It lags by
  // one to two intervals, and so is never ahead of such a compaction. 0: not known.
  int64_t horizon() const { return horizon_; }

 private:
  struct Sample {
    absl::Duration at;
    int64_t revision = 0;
  };

  void TakeSample(absl::Duration now, int64_t revision);

  int64_t Target(absl::Duration now, int64_t revision) const;

  const CompactionPolicy policy_;
  absl::Duration interval_;         // between two compactions
  absl::Duration sample_interval_;  // also between a failure and the next try
  absl::Duration last_try_;
  absl::Duration last_done_;
  bool first_ = true;  // the first compaction waits a whole period
  bool under_way_ = false;
  int64_t horizon_ = 0;
  int64_t next_horizon_ = 0;
  // Oldest first; at most one older than the period. At most period / sample_interval + 2.
  std::deque<Sample> samples_;
};

// What a compactor has found at its last look. Threads: all.
struct HistoryFigures {
  std::atomic<uint64_t> bytes = 0;      // about
  std::atomic<uint64_t> bytes_max = 0;  // below which nothing is compacted
  // So much of the history counts against the quota: none before the first look.
  std::atomic<uint64_t> counted_max = 0;
  std::atomic<uint64_t> early_compactions = 0;  // of recent history, which this member proposed
  // CompactionSchedule::horizon if history is kept beyond it for its size, else 0.
  std::atomic<int64_t> horizon = 0;
};

// Threads: a timer, until Stop.
class Compactor {
 public:
  struct Options {
    CompactionPolicy policy;
    uint64_t history_bytes = 0;  // counts with the default policy alone
    std::string data_dir;
    SpaceLimits space;
    // The oldest revision that a rollout may still need. It does not block.
    std::function<int64_t()> needed_from = [] { return INT64_MAX; };
    // For space_plan.h: measures all but the history, and begins to free the log and dead records.
    std::function<SpaceUse()> measure = [] { return SpaceUse(); };
    std::function<void(const SpacePlan&)> free_local_space = [](const SpacePlan&) {};
  };
  Compactor(const MemberContext& member, const Options& options, HistoryFigures* figures);
  ~Compactor();
  void Stop();

 private:
  class Impl;
  const std::unique_ptr<Impl> impl_;
};

}  // namespace holdfast::server
