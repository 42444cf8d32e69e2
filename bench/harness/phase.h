// A step of a benchmark that waits for the servers. It has a deadline, and reports its progress.
#pragma once

#include <atomic>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "bench/cluster/monotonic.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

class TimedPhase {
 public:
  TimedPhase(Side side, std::string name, absl::Duration limit, const std::atomic<bool>& cancelled)
      : side_(side), name_(std::move(name)), limit_(limit), cancelled_(cancelled) {
    Progress(side_, name_);
  }

  double seconds() const { return static_cast<double>(MonotonicNs() - begin_ns_) * 1e-9; }

  // Call this while the step is not done, with how far it has come. It fails after the deadline.
  absl::Status Continue(const std::string& state) {
    if (cancelled_) return absl::CancelledError("interrupted");
    if (absl::Seconds(seconds()) > limit_)
      return absl::DeadlineExceededError(
          fmt::format("{}: not done after {:.0f} s: {}", name_, seconds(), state));
    if (seconds() >= reported_at_ + kReportEverySeconds) {
      reported_at_ = seconds();
      Progress(side_, fmt::format("{}, {:.0f} s: {}", name_, reported_at_, state));
    }
    return absl::OkStatus();
  }

 private:
  static constexpr double kReportEverySeconds = 5;

  const Side side_;
  const std::string name_;
  const absl::Duration limit_;
  const std::atomic<bool>& cancelled_;
  const int64_t begin_ns_ = MonotonicNs();
  double reported_at_ = 0;
};

}  // namespace holdfast::bench
