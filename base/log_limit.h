// A rate limit for log lines that clients or peers can trigger, so that frequent requests cannot
// fill the disk.
//
//   static LogLimit limit;
//   if (const auto count = limit.Allow()) LOG_WARN("refused {}{}", who, SuppressedSuffix(*count));
//
// It is thread-safe.
#pragma once

#include <chrono>
#include <cstdint>
#include <mutex>
#include <optional>
#include <string>

namespace holdfast::base {

class LogLimit {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr int kLines = 10;
  static constexpr std::chrono::seconds kPeriod{10};

  // Allows at most `lines` lines in each `period`. A period begins with its first line.
  explicit LogLimit(int lines = kLines, Clock::duration period = kPeriod)
      : lines_(lines), period_(period) {}

  // If a line may be written, returns the number of lines that were suppressed since the last one.
  // Otherwise returns nullopt.
  std::optional<uint64_t> Allow(Clock::time_point now = Clock::now());

 private:
  const int lines_;
  const Clock::duration period_;
  std::mutex mutex_;
  std::optional<Clock::time_point> begin_;
  int written_ = 0;
  uint64_t suppressed_ = 0;
};

// Returns a suffix such as " (and 7 more like it)", or an empty string if `lines` is 0.
std::string SuppressedSuffix(uint64_t lines);

}  // namespace holdfast::base
