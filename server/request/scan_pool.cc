#include "server/request/scan_pool.h"

#include <sys/prctl.h>

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

ScanPool::ScanPool(int threads, size_t max_waiting, int threads_per_caller)
    : max_waiting_(max_waiting), threads_per_caller_(threads_per_caller) {
  CHECK(threads > 0 && threads_per_caller > 0);
  for (int i = 0; i < threads; ++i) threads_.emplace_back([this] { Loop(); });
}

absl::Status ScanPool::Post(Job job, std::string_view caller) {
  absl::MutexLock lock(&mutex_);
  if (stopped_) return ErrStopped();
  const auto [entry, is_new] = by_caller_.try_emplace(std::string(caller));
  if (is_new) entry->second = queues_.insert(queues_.end(), Queue{.caller = entry->first});
  Queue& queue = *entry->second;
  if (queue.jobs.size() >= max_waiting_) return ErrTooManyRequests();
  queue.jobs.push_back(std::move(job));
  if (queue.running < threads_per_caller_) WakeOne();
  return absl::OkStatus();
}

// It passes over callers only if they have a job running, so over fewer than there are threads.
ScanPool::Queues::iterator ScanPool::NextInTurn() {
  return std::ranges::find_if(queues_, [this](const Queue& queue) {
    return !queue.jobs.empty() && queue.running < threads_per_caller_;
  });
}

void ScanPool::WakeOne() {
  if (idle_.empty()) return;
  idle_.back()->Signal();
  idle_.pop_back();
}

void ScanPool::Loop() {
  prctl(PR_SET_NAME, "hf-scan");
  absl::CondVar woken;
  absl::MutexLock lock(&mutex_);
  for (;;) {
    const auto queue = NextInTurn();
    if (queue == queues_.end()) {
      // Any jobs that are left are taken by the threads that run their callers' other jobs.
      if (stopped_) return;
      idle_.push_back(&woken);
      woken.Wait(&mutex_);
      std::erase(idle_, &woken);
      continue;
    }
    Job job = std::move(queue->jobs.front());
    queue->jobs.pop_front();
    ++queue->running;
    queues_.splice(queues_.end(), queues_, queue);
    if (NextInTurn() != queues_.end()) WakeOne();
    mutex_.Unlock();
    std::exchange(job, nullptr)();
    mutex_.Lock();
    if (--queue->running == 0 && queue->jobs.empty()) {
      by_caller_.erase(queue->caller);
      queues_.erase(queue);
    }
  }
}

void ScanPool::Stop() {
  absl::MutexLock stopping(&stop_mutex_);
  {
    absl::MutexLock lock(&mutex_);
    stopped_ = true;
    while (!idle_.empty()) WakeOne();
  }
  for (std::thread& thread : threads_) {
    if (thread.joinable()) thread.join();
  }
}

}  // namespace holdfast::server
