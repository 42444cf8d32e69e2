// Shows on a terminal what a long step is doing, in one line that is erased when the step ends.
#pragma once

#include <atomic>
#include <cstdint>
#include <future>
#include <string>
#include <thread>

namespace holdfast::ctl {

// It prints nothing in the first two seconds, or if standard error is not a terminal. Only one may
// exist at a time, and nothing else may print meanwhile.
class ProgressLine {
 public:
  enum class Unit { kBytes, kKeys };

  // `total` is 0 if it is unknown.
  explicit ProgressLine(std::string step, uint64_t total = 0, Unit unit = Unit::kBytes);
  ~ProgressLine();
  ProgressLine(const ProgressLine&) = delete;
  ProgressLine& operator=(const ProgressLine&) = delete;

  void Add(uint64_t amount) { done_.fetch_add(amount, std::memory_order_relaxed); }

 private:
  std::string Text(int seconds) const;

  const std::string step_;
  const uint64_t total_;
  const Unit unit_;
  std::atomic<uint64_t> done_ = 0;
  std::promise<void> end_;
  std::thread thread_;
};

}  // namespace holdfast::ctl
