// Runs jobs that may block or take long, a limited number at a time, on the runtime's workers. An
// idle pool holds no thread.
//
// Callers take turns, and each has its own queue and uses only some of the threads. So one caller's
// backlog neither delays nor displaces the jobs of another.
// Threads: all methods from any thread, but Stop not from a job.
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
  enum class Verdict : uint8_t { kTaken, kFull, kStopped };

  // `name` is as for Runtime::Run. Each caller may have `max_waiting` jobs more than it may
  // have threads.
  Pool(Runtime* runtime, const char* name, int threads, size_t max_waiting,
       int threads_per_caller = INT_MAX);
  ~Pool() { Stop(); }
  Pool(const Pool&) = delete;
  Pool& operator=(const Pool&) = delete;

  // A job that is taken runs exactly once. Any other is left untouched.
  [[nodiscard]] Verdict TryPost(Job&& job, std::string_view caller = {});
  // Takes no more jobs, and returns when those that were taken have run. Idempotent.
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
  Queues queues_;  // Of the callers that have a job, in the order of their turns.
  absl::flat_hash_map<std::string, Queues::iterator> by_caller_;
  int threads_in_use_ = 0;
  bool stopped_ = false;
  SteadyCondVar idle_;
};

}  // namespace holdfast::base
