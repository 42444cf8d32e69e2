// Limits the bytes of finished responses that one connection has not sent yet, and queues the calls
// that wait for those bytes to be sent (Wire W10).
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <list>
#include <optional>
#include <utility>

#include "wire/net/event_loop.h"

namespace holdfast::server {

class ResponseBudget {
 public:
  using Waiter = std::list<EventLoop::Task>::iterator;

  // HasCapacity returns false while at least `bytes` are counted as unsent.
  explicit ResponseBudget(size_t bytes) : limit_(bytes) {}

  // HasCapacity, Acquire and Release are thread-safe.
  bool HasCapacity() const { return unsent_.load() < limit_; }
  // Counts a response of `bytes`, and returns the amount to pass to Release. A response counts as
  // at most about a third of the limit, so that a single large one does not block the other calls.
  size_t Acquire(size_t bytes) {
    const size_t weight = std::min(bytes, limit_ / 3 + 1);
    unsent_ += weight;
    return weight;
  }
  void Release(size_t weight) { unsent_ -= weight; }

  // Only the connection's event loop may call the remaining methods. Wait queues `resume`, and
  // Remove takes it out of the queue again and returns it without running it. A Waiter is invalid
  // once it has been removed or resumed.
  Waiter Wait(EventLoop::Task resume) { return waiting_.insert(waiting_.end(), std::move(resume)); }
  EventLoop::Task Remove(Waiter waiter) {
    EventLoop::Task resume = std::move(*waiter);
    waiting_.erase(waiter);
    return resume;
  }
  // Resumes the calls that have waited longest, if there is capacity. A call must invoke it after
  // Wait, and after Release when it ends. A resumed call eventually waits or ends too, so no
  // waiter is forgotten. Resuming two at a time lets the number of running calls grow until the
  // budget is used up.
  void ResumeSome() {
    for (int i = 0; i < 2 && !waiting_.empty() && HasCapacity(); ++i) Remove(waiting_.begin())();
  }

 private:
  const size_t limit_;
  std::atomic<size_t> unsent_ = 0;
  std::list<EventLoop::Task> waiting_;
};

}  // namespace holdfast::server
