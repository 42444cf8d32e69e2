// Limits the memory that all large Workers KV requests and responses in one process may use
// together. A read can wait for memory, in arrival order, because it has not allocated any yet.
// Thread-safe.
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
  // `process_bytes` is the memory limit of the whole process, if it has one. The budget, bytes_max,
  // is half of that, but at most 256 MiB (kInFlightBytesMax in limits.h). Reads wait if they would
  // raise the total above half of the budget. `runtime` times those waits, and must outlive this
  // object.
  MemoryBudget(base::Runtime* runtime, std::optional<size_t> process_bytes);

  size_t bytes_max() const { return bytes_max_; }

  // The memory that one request has reserved. A request may reserve any amount while no other
  // request holds memory. Not thread-safe.
  class Reservation {
   public:
    explicit Reservation(std::shared_ptr<MemoryBudget> budget) : budget_(std::move(budget)) {}
    ~Reservation() { Release(bytes_); }
    Reservation(const Reservation&) = delete;
    Reservation& operator=(const Reservation&) = delete;

    size_t bytes() const { return bytes_; }
    // Reserves memory that is already in use. Returns false if that exceeds the budget.
    bool Reserve(size_t bytes);
    // Reserves memory for a read. Returns false, and reserves nothing, if a read of this size has
    // to wait with Await.
    bool ReserveIfFree(size_t bytes);
    // Waits in the queue for `bytes`. Calls `done` once and asynchronously: with true when they are
    // reserved, or with false after 30 s (kMemoryWaitMax). The reservation must live until then.
    // REQUIRES: this reservation is empty, because requests could otherwise deadlock.
    void Await(size_t bytes, std::function<void(bool)> done);
    // Returns `bytes` to the budget. REQUIRES: `bytes` is at most bytes().
    void Release(size_t bytes);

   private:
    friend class MemoryBudget;
    const std::shared_ptr<MemoryBudget> budget_;
    size_t bytes_ = 0;
  };

 private:
  struct Waiter {
    Reservation* reservation = nullptr;
    size_t bytes = 0;
    absl::Duration until;
    std::function<void(bool)> done;
  };
  // REQUIRES: mutex_ is held.
  bool Grant(Reservation* reservation, size_t bytes, size_t limit);
  // Grants memory to waiters in order, and returns the time until the next one times out.
  absl::Duration ServeWaiters();

  base::Runtime* const runtime_;
  const size_t bytes_max_;
  const size_t read_bytes_max_ = bytes_max_ / 2;
  std::mutex mutex_;
  size_t used_ = 0;
  std::deque<Waiter> waiters_;
  // Declared last, because it uses the members above.
  base::Timer timer_{runtime_, [this] { return ServeWaiters(); }};
};

}  // namespace holdfast::workers_kv
