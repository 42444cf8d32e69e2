// The threads on which long reads run, so that they hold up no short request.
//
// Callers take turns, and each has its own queue and uses only some of the threads. So one caller's
// backlog neither delays nor displaces the reads of another.
// Threads: all methods from any thread.
#pragma once

#include <climits>
#include <cstddef>
#include <deque>
#include <list>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_map.h"
#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"

namespace holdfast::server {

class ScanPool {
 public:
  using Job = absl::AnyInvocable<void() &&>;

  // `max_waiting` is the number of jobs that each caller may have waiting.
  ScanPool(int threads, size_t max_waiting, int threads_per_caller = INT_MAX);
  ~ScanPool() { Stop(); }

  // Not OK, and the job does not run: ErrTooManyRequests, or ErrStopped after Stop.
  absl::Status Post(Job job, std::string_view caller = {});
  // Runs what waits, then ends the threads. Idempotent. Not from a job.
  void Stop();

 private:
  struct Queue {
    std::string caller;
    std::deque<Job> jobs = {};
    int running = 0;
  };
  using Queues = std::list<Queue>;

  void Loop();
  void WakeOne() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Queues::iterator NextInTurn() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const size_t max_waiting_;
  const int threads_per_caller_;
  absl::Mutex mutex_;
  // The last to become idle is woken first, because the memory that it has freed is still at hand.
  std::vector<absl::CondVar*> idle_ ABSL_GUARDED_BY(mutex_);
  // Of the callers that have a job, in the order of their turns.
  Queues queues_ ABSL_GUARDED_BY(mutex_);
  absl::flat_hash_map<std::string, Queues::iterator> by_caller_ ABSL_GUARDED_BY(mutex_);
  bool stopped_ ABSL_GUARDED_BY(mutex_) = false;
  absl::Mutex stop_mutex_;  // joins once
  std::vector<std::thread> threads_;
};

}  // namespace holdfast::server
