// How this process's threads share the cores: for latency, or for throughput.
//
// A put passes seven threads. Linux lets a thread that is woken take the core from the one that
// runs, so on a machine with few cores, under many writers at once, every stage is interrupted
// after a few requests by the next one, which finds only these few to do. SCHED_BATCH tells it not
// to: a stage does all that it has first, and the next finds more at once (24 puts a disk sync
// become 40, and half of the context switches are gone). The price is that a woken thread waits
// for whoever has the core, also for other programs, so it is no policy for lone requests: there
// each of the seven would wait. Hence it is chosen by what is under way, ten times a second.
//
// Where the threads then still wait for cores, the leader also gathers writes (raft_core.h, C10).
// With cores to spare that would only cost time.
//
// Only SCHED_OTHER and SCHED_BATCH are ever exchanged, which needs no privilege; nice values stay.
// Source: sched(7).
#pragma once

#include <cstdint>
#include <functional>

#include "absl/time/time.h"
#include "base/timer.h"

namespace holdfast::server {

// Of the member, since the start of the process.
struct ApplyCounts {
  uint64_t calls = 0;    // of LogStore::Append
  uint64_t entries = 0;  // that were applied
  uint64_t reads = 0;    // linearizable ones that waited for those
};

// Whether many writes are under way at once, judged by how many share one write of the log: every
// member sees that, the leader and the others. Pure. Threads: one at a time.
class BatchJudge {
 public:
  static constexpr uint64_t kEntriesToBegin = 8;  // a call, in the mean of one look's time
  static constexpr uint64_t kEntriesToEnd = 4;
  static constexpr uint64_t kCallsMin = 3;  // fewer say nothing; they end it
  // Reads are judged by their number in one look: a member that interrupts its callers sees each
  // alone, and pays a round between the members for it.
  static constexpr uint64_t kReadsToBegin = 200;
  static constexpr uint64_t kReadsToEnd = 100;

  // True: for throughput, until the next look.
  bool Look(const ApplyCounts& counts);

 private:
  bool batch_ = false;
  ApplyCounts last_;
};

// Of the process's threads together, since they began. Zero where the kernel does not tell.
struct CoreTimes {
  int64_t running_ns = 0;
  int64_t waiting_ns = 0;  // able to run, and without a core

  static CoreTimes Read();
  // Since `before` they have waited for more than half as long as they ran.
  bool ScarceSince(const CoreTimes& before) const {
    const int64_t ran = running_ns - before.running_ns;
    return ran > 0 && 2 * (waiting_ns - before.waiting_ns) > ran;
  }
};

// Threads: Stop from any thread.
class ThreadPolicy {
 public:
  static constexpr absl::Duration kInterval = absl::Milliseconds(100);
  static constexpr uint64_t kLooksPerCoreTimes = 3;  // they cost a file for each thread

  // Both are called by a timer. Does nothing if this process was started with
  // another policy than SCHED_OTHER: somebody has chosen already.
  ThreadPolicy(
      base::Runtime* runtime, std::function<ApplyCounts()> counts,
      std::function<void(bool)> gather = [](bool) {});
  // Sets SCHED_OTHER again, so that a stop is not slow.
  ~ThreadPolicy() { Stop(); }
  void Stop();

  // All threads of this process that have SCHED_OTHER or SCHED_BATCH get the other of the two, or
  // stay. A thread born meanwhile has the policy of the one that made it. False if the system
  // refused.
  static bool SetAll(bool batch);

 private:
  void Look();
  void LookAtCores(bool batch);

  const std::function<ApplyCounts()> counts_;
  const std::function<void(bool)> gather_;
  uint64_t batch_looks_ = 0;  // in a row
  CoreTimes times_;
  BatchJudge judge_;
  bool batch_ = false;   // as set last
  bool again_ = false;   // set in the last look: threads may have been born meanwhile
  bool usable_ = false;  // the system lets us
  base::Ticker ticker_;  // last: it uses everything above
};

}  // namespace holdfast::server
