// A base::Runtime for deterministic tests, which runs in virtual time. Only one thread runs at a
// time. Threads switch only when one waits or ends, and the seed picks the next one. Time advances
// when all threads wait.
//
// The thread that constructs the runtime becomes one of its threads, and must also destroy it. No
// thread may hold a mutex while it waits, except the mutex that the wait releases.
#pragma once

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <list>
#include <mutex>
#include <thread>
#include <utility>
#include <vector>

#include "absl/time/time.h"
#include "base/check.h"
#include "base/rng.h"
#include "base/runtime.h"

namespace holdfast::base {

class SimulatedRuntime final : public Runtime {
 public:
  explicit SimulatedRuntime(uint64_t seed) : rng_(seed), running_(&fibers_.emplace_back()) {
    SetForThisThread(this);
  }
  ~SimulatedRuntime() override {
    Drain();
    while (fibers_.size() > 1) Sleep(absl::Nanoseconds(1));
    for (std::thread& thread : threads_) thread.join();
    SetForThisThread(nullptr);
  }

  ClockSample Sample() const override {
    const int64_t ns = absl::ToInt64Nanoseconds(now_);
    return {ns, ns, ns};
  }
  absl::Duration Now() const override { return now_; }
  absl::Time WallTime() const override { return absl::FromUnixSeconds(1'800'000'000) + now_; }
  uint64_t Random() override { return rng_.Next(); }

  // Returns the number of threads, not counting the one that constructed the runtime.
  size_t threads() const { return fibers_.size() - 1; }
  // Makes the start of a thread fail while `threads` threads exist, like a system's thread limit.
  void LimitThreads(size_t threads) { threads_max_ = threads; }

 protected:
  bool StartThread(Task body) override {
    if (threads() >= threads_max_) return false;
    const auto fiber = fibers_.emplace(fibers_.end());
    threads_.emplace_back([this, fiber, body = std::move(body)]() mutable {
      std::unique_lock lock(mutex_);
      fiber->scheduled.wait(lock, [&] { return running_ == &*fiber; });
      lock.unlock();
      std::exchange(body, nullptr)();
      lock.lock();
      fibers_.erase(fiber);
      Switch();
    });
    return true;
  }

  bool Block(std::atomic<int32_t>* word, int32_t expected, absl::Duration deadline) override {
    if (word->load() != expected) return true;
    std::unique_lock lock(mutex_);
    Fiber* const self = running_;
    self->word = word;
    self->deadline = deadline;
    Switch();
    self->scheduled.wait(lock, [&] { return running_ == self; });
    return std::exchange(self->word, nullptr) == nullptr;
  }

  void Unblock(std::atomic<int32_t>* word, int32_t sleepers) override {
    for (Fiber& fiber : fibers_) {
      if (fiber.word == word && sleepers-- > 0) fiber.word = nullptr;
    }
  }

 private:
  struct Fiber {
    std::condition_variable scheduled;
    std::atomic<int32_t>* word = nullptr;  // The futex that it waits on. Null if runnable.
    absl::Duration deadline;
  };

  // Picks the next thread to run, and advances the time if all threads wait.
  // REQUIRES: mutex_ is held.
  void Switch() {
    const auto ready_at = [this](const Fiber& fiber) {
      return fiber.word == nullptr ? now_ : std::max(now_, fiber.deadline);
    };
    now_ = ready_at(*std::ranges::min_element(fibers_, {}, ready_at));
    const bool is_deadlock = now_ == absl::InfiniteDuration();
    CHECK(!is_deadlock);
    std::vector<Fiber*> ready;
    for (Fiber& fiber : fibers_) {
      if (ready_at(fiber) == now_) ready.push_back(&fiber);
    }
    running_ = ready[rng_.Below(ready.size())];
    running_->scheduled.notify_one();
  }

  // Only the running thread uses these fields. The mutex makes its changes visible to the next one.
  std::mutex mutex_;
  Rng rng_;
  absl::Duration now_ = absl::Seconds(1);
  size_t threads_max_ = SIZE_MAX;
  std::list<Fiber> fibers_;
  Fiber* running_;
  std::vector<std::thread> threads_;
};

}  // namespace holdfast::base
