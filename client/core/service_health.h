// Tracks what a service has reported about its own health, through Mirror::MarkBad and
// ReportHealth. A failure counts against a change in a staged rollout only if the service was
// healthy before that change (Rollout S9).
//
// MarkBad says that the data of a mirror, the service's in-memory copy of a prefix, harms the
// service. ReportHealth says whether the service works. The class is not thread-safe.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "absl/time/time.h"

namespace holdfast::internal {

class ServiceHealth {
 public:
  // For this long after a call of MarkBad, further calls count as the same failure.
  static constexpr absl::Duration kSameFailureWithin = absl::Seconds(10);

  // Returns true if the last health report was a failure, or if MarkBad was called recently. Each
  // `now` is from one monotonic clock.
  bool IsBroken(absl::Duration now) const {
    return report_ == Report::kFails || now < marked_at_ + kSameFailureWithin;
  }

  // Records that the mirror has stopped serving a proposed change, or has returned to its cached
  // data. Both are called a withdrawal.
  void NoteWithdrawal(absl::Duration now) {
    withdrawn_at_ = now;
    withdrawal_window_end_ = now + kSameFailureWithin;
  }
  absl::Duration withdrawn_at() const { return withdrawn_at_; }
  // Returns true if a failure is assumed to be about the withdrawn data, because requests that used
  // it are still failing.
  bool IsJustAfterWithdrawal(absl::Duration now) const { return now < withdrawal_window_end_; }
  // Makes IsJustAfterWithdrawal false. Call it when the mirror begins to serve a proposed change.
  void EndWithdrawalWindow() { withdrawal_window_end_ = -absl::InfiniteDuration(); }

  // These record a MarkBad and a ReportHealth. They return true if the failure is new: for MarkBad,
  // if IsBroken was false, and for a report, if the previous one said that the service works. A
  // first report is therefore never a new failure.
  bool OnMarkBad(absl::Duration now) {
    const bool is_new = !IsBroken(now);
    marked_at_ = now;
    if (is_new) pending_failure_.reset();
    return is_new;
  }
  bool OnHealthReport(bool works) {
    if (works && IsFailing()) pending_failure_.reset();
    const bool is_new = !works && report_ == Report::kWorks;
    report_ = works ? Report::kWorks : Report::kFails;
    return is_new;
  }

  // Returns true if the last health report was a failure. It ignores MarkBad.
  bool IsFailing() const { return report_ == Report::kFails; }
  // These keep the reason for a new failure until the mirror reports it to the cluster.
  void SetPendingFailure(std::string_view why) { pending_failure_ = why; }
  std::optional<std::string> TakePendingFailure() {
    return std::exchange(pending_failure_, std::nullopt);
  }

 private:
  enum class Report { kNone, kWorks, kFails };

  Report report_ = Report::kNone;
  absl::Duration marked_at_ = -absl::InfiniteDuration();
  absl::Duration withdrawn_at_ = -absl::InfiniteDuration();
  absl::Duration withdrawal_window_end_ = -absl::InfiniteDuration();
  std::optional<std::string> pending_failure_;
};

}  // namespace holdfast::internal
