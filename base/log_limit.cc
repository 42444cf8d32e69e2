#include "base/log_limit.h"

#include <fmt/format.h>

#include <utility>

namespace holdfast::base {

std::optional<uint64_t> LogLimit::Allow(Clock::time_point now) {
  const std::lock_guard lock(mutex_);
  if (!begin_.has_value() || now - *begin_ >= period_) {
    begin_ = now;
    written_ = 0;
  }
  if (written_ == lines_) {
    ++suppressed_;
    return std::nullopt;
  }
  ++written_;
  return std::exchange(suppressed_, 0);
}

std::string SuppressedSuffix(uint64_t lines) {
  return lines == 0 ? std::string() : fmt::format(" (and {} more like it)", lines);
}

}  // namespace holdfast::base
