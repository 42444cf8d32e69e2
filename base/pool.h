// A thread pool for jobs that may block or take long. It runs a limited number of jobs at a time on
// the Runtime's worker threads, and holds no thread while it is idle.
//
// Each caller, identified by a string, has its own queue and may use only some of the threads. The
// queues are served round-robin, so one caller's backlog neither delays nor displaces the jobs of
// another.
//
// All methods are thread-safe. A job must not call Stop.
#pragma once

#include <climits>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <list>
#include <mutex>
#include <string>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "base/runtime.h"

namespace holdfast::base {

class Pool {
 public:
  using Job = Runtime::Task;
  enum class PostResult : uint8_t { kAccepted, kFull, kStopped };

  // `name` is the thread name: a literal of at most 15 characters. At most `threads` jobs run at a
  // time, and at most `threads_per_caller` of one caller. Each caller may have as many jobs as it
  // may have threads, plus `max_waiting`. Beyond that, TryPost returns kFull.
  Pool(Runtime* runtime, const char* name, int threads, size_t max_waiting,
       int threads_per_caller = INT_MAX);
  ~Pool() { Stop(); }
  Pool(const Pool&) = delete;
  Pool& operator=(const Pool&) = delete;

  // Queues `job` for `caller`. An accepted job runs exactly once. A rejected job is not moved from.
  [[nodiscard]] PostResult TryPost(Job&& job, std::string_view caller = {});
  // Stops accepting jobs, and returns when all accepted jobs have run. It is idempotent.
  void Stop();

 private:
  struct Queue {
    std::string caller;
    std::deque<Job> jobs = {};
    int running = 0;
  };
  using Queues = std::list<Queue>;

  void RunJobs();

  Runtime* const runtime_;
  const char* const name_;
  const int threads_;
  const size_t jobs_per_caller_;
  const int threads_per_caller_;
  std::mutex mutex_;
  Queues queues_;  // One queue for each caller that has a job, in round-robin order.
  absl::flat_hash_map<std::string, Queues::iterator> by_caller_;
  int threads_in_use_ = 0;
  bool stopped_ = false;
  SteadyCondVar idle_;
};

}  // namespace holdfast::base
