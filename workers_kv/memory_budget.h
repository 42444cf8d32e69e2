// The memory that large requests and responses of Workers KV may take together in one process.
// Reads wait for their turn, because they have not taken theirs yet. Threads: all.
#pragma once

#include <cstddef>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

#include "absl/time/time.h"
#include "base/runtime.h"
#include "base/timer.h"

namespace holdfast::workers_kv {

class MemoryBudget {
 public:
  // `process_bytes`: the limit of the whole process, if it has one.
  MemoryBudget(base::Runtime* runtime, std::optional<size_t> process_bytes);

  size_t bytes_max() const { return bytes_max_; }

  // What one request has taken. A request that is alone gets any amount. Threads: one at a time.
  class Share {
   public:
    explicit Share(std::shared_ptr<MemoryBudget> budget) : budget_(std::move(budget)) {}
    ~Share() { Release(bytes_); }
    Share(const Share&) = delete;
    Share& operator=(const Share&) = delete;

    size_t bytes() const { return bytes_; }
    // For memory that is in use already. Returns false if that exceeds the budget.
    bool Take(size_t bytes);
    // Returns false if a read of this size has to wait.
    bool TakeIfFree(size_t bytes);
    // Calls `done` once and later, with false after kMemoryWaitMax. REQUIRES: this holds nothing,
    // because requests would otherwise wait for each other.
    void Await(size_t bytes, std::function<void(bool)> done);
    void Release(size_t bytes);

   private:
    friend class MemoryBudget;
    const std::shared_ptr<MemoryBudget> budget_;
    size_t bytes_ = 0;
  };

 private:
  struct Waiter {
    Share* share = nullptr;
    size_t bytes = 0;
    absl::Duration until;
    std::function<void(bool)> done;
  };
  // REQUIRES: mutex_ is held.
  bool Grant(Share* share, size_t bytes, size_t limit);
  // Returns the time until the next waiter gives up.
  absl::Duration ServeWaiters();

  base::Runtime* const runtime_;
  const size_t bytes_max_;
  const size_t read_bytes_max_ = bytes_max_ / 2;
  std::mutex mutex_;
  size_t used_ = 0;
  std::deque<Waiter> waiters_;
  base::Timer timer_{runtime_, [this] { return ServeWaiters(); }};  // It uses everything above.
};

}  // namespace holdfast::workers_kv
