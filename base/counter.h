// A counter for metrics that is cheap enough for hot paths. It is thread-safe and lock-free.
#pragma once

#include <atomic>
#include <cstdint>

namespace holdfast::base {

// The value never decreases.
class Counter {
 public:
  void Add(uint64_t n = 1) { value_.fetch_add(n, std::memory_order_relaxed); }
  uint64_t value() const { return value_.load(std::memory_order_relaxed); }

 private:
  std::atomic<uint64_t> value_ = 0;
};

}  // namespace holdfast::base
