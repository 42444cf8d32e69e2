// Tells the parts of a process that its memory is nearly used up, so that they take less.
//
// Each kind of work has its own share of a member's memory. The shares are generous, because they
// are rarely all in use. When they are, server/config/memory_monitor.h sets this flag, and every
// share shrinks. Thread-safe.
#pragma once

#include <atomic>
#include <cstddef>

namespace holdfast::base {

class MemoryPressure {
 public:
  static constexpr size_t kShareDivisor = 4;

  static bool IsHigh() { return flag().load(std::memory_order_relaxed); }
  static void SetHigh(bool is_high) { flag().store(is_high, std::memory_order_relaxed); }
  // Returns how much of a share of `bytes` may be used now.
  static size_t Usable(size_t bytes) { return IsHigh() ? bytes / kShareDivisor : bytes; }

 private:
  static std::atomic<bool>& flag() {
    static constinit std::atomic<bool> is_high = false;
    return is_high;
  }
};

}  // namespace holdfast::base
