// Runs many small, independent jobs on a limited number of threads.
#pragma once

#include <algorithm>
#include <cstddef>
#include <mutex>
#include <thread>
#include <vector>

#include "absl/status/status.h"

namespace holdfast::ctl {

// How many calls about users and roles are sent concurrently. They go through the Raft log, so
// calls that are in flight together share one disk sync.
inline constexpr size_t kConcurrentAuthCalls = 16;

// Calls `job(item)` for each of `items`, on up to `concurrency` threads. Returns the first error,
// and starts no job after it.
template <class Items, class Job>
absl::Status InParallel(Items& items, size_t concurrency, const Job& job) {
  std::mutex mutex;
  auto next = items.begin();
  absl::Status result;
  const auto work = [&] {
    std::unique_lock lock(mutex);
    while (result.ok() && next != items.end()) {
      auto& item = *next++;
      lock.unlock();
      const absl::Status status = job(item);
      lock.lock();
      result.Update(status);
    }
  };
  std::vector<std::thread> others;
  for (size_t i = 1; i < std::min(concurrency, items.size()); ++i) others.emplace_back(work);
  work();
  for (std::thread& thread : others) thread.join();
  return result;
}

}  // namespace holdfast::ctl
