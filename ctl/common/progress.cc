#include "ctl/common/progress.h"

#include <unistd.h>

#include <cstdio>
#include <utility>

#include <fmt/format.h>

namespace holdfast::ctl {

ProgressLine::ProgressLine(std::string step, uint64_t total, Unit unit)
    : step_(std::move(step)), total_(total), unit_(unit) {
  if (isatty(STDERR_FILENO) != 1) return;
  thread_ = std::thread([this, ended = end_.get_future()] {
    bool is_shown = false;
    for (int seconds = 1; ended.wait_for(std::chrono::seconds(1)) == std::future_status::timeout;
         ++seconds) {
      // A job in the background must not overwrite what the user types.
      const pid_t foreground = tcgetpgrp(STDERR_FILENO);
      if (seconds == 1 || (foreground > 0 && foreground != getpgrp())) continue;
      std::fputs(("\r\033[K" + Text(seconds)).c_str(), stderr);
      is_shown = true;
    }
    if (is_shown) std::fputs("\r\033[K", stderr);
  });
}

ProgressLine::~ProgressLine() {
  end_.set_value();
  if (thread_.joinable()) thread_.join();
}

std::string ProgressLine::Text(int seconds) const {
  if (done_ == 0) return fmt::format("{}: {} s", step_, seconds);
  const int shift = unit_ == Unit::kBytes ? 20 : 0;
  return fmt::format("{}: {}{} {}, {} s", step_, done_ >> shift,
                     total_ == 0 ? "" : fmt::format(" of {}", total_ >> shift),
                     unit_ == Unit::kBytes ? "MiB" : "keys", seconds);
}

}  // namespace holdfast::ctl
