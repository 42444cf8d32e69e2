#include "base/pool.h"

#include <algorithm>
#include <utility>

#include "base/check.h"

namespace holdfast::base {

Pool::Pool(Runtime* runtime, const char* name, int threads, size_t max_waiting,
           int threads_per_caller)
    : runtime_(runtime),
      name_(name),
      threads_(threads),
      jobs_per_caller_(std::min(max_waiting, SIZE_MAX / 2) + std::min(threads, threads_per_caller)),
      threads_per_caller_(threads_per_caller) {
  CHECK(threads > 0 && threads_per_caller > 0);
}

Pool::PostResult Pool::TryPost(Job&& job, std::string_view caller) {
  std::unique_lock lock(mutex_);
  if (stopped_) return PostResult::kStopped;
  const auto [entry, is_new] = by_caller_.try_emplace(std::string(caller));
  if (is_new) entry->second = queues_.insert(queues_.end(), Queue{.caller = entry->first});
  Queue& queue = *entry->second;
  if (queue.jobs.size() + queue.running >= jobs_per_caller_) return PostResult::kFull;
  queue.jobs.push_back(std::move(job));
  // If no thread may be added, a thread that finishes its current job picks this one up.
  if (queue.running < threads_per_caller_ && threads_in_use_ < threads_) {
    ++threads_in_use_;
    Runtime* const runtime = runtime_;
    const char* const name = name_;
    lock.unlock();
    runtime->Run(name, [this] { RunJobs(); });
  }
  return PostResult::kAccepted;
}

void Pool::RunJobs() {
  std::unique_lock lock(mutex_);
  while (true) {
    // The search skips only callers that have a job running, so it skips fewer than there are
    // threads.
    const auto queue = std::ranges::find_if(queues_, [this](const Queue& one) {
      return !one.jobs.empty() && one.running < threads_per_caller_;
    });
    if (queue == queues_.end()) break;
    Job job = std::move(queue->jobs.front());
    queue->jobs.pop_front();
    ++queue->running;
    queues_.splice(queues_.end(), queues_, queue);
    lock.unlock();
    std::exchange(job, nullptr)();
    lock.lock();
    if (--queue->running == 0 && queue->jobs.empty()) {
      by_caller_.erase(queue->caller);
      queues_.erase(queue);
    }
  }
  if (--threads_in_use_ == 0) idle_.SignalAll();
}

void Pool::Stop() {
  std::unique_lock lock(mutex_);
  stopped_ = true;
  idle_.Wait(&lock, [this] { return threads_in_use_ == 0; });
}

}  // namespace holdfast::base
