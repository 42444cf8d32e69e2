// Delays rejections that come too quickly (Limits L5). A job that ignores the advice to wait would
// otherwise take as much processor time from other callers as it can produce requests.
//
// The client port limits how many calls can be held here. Thread-safe.
#pragma once

#include <map>
#include <mutex>

#include "absl/functional/any_invocable.h"
#include "absl/time/time.h"
#include "base/runtime.h"
#include "base/timer.h"

namespace holdfast::server {

class RejectionPacer {
 public:
  static constexpr absl::Duration kInterval = absl::Milliseconds(2);
  static constexpr int kBurst = 100;
  static constexpr absl::Duration kDelayMax = absl::Seconds(2);

  explicit RejectionPacer(base::Runtime* runtime) : runtime_(runtime) {}
  ~RejectionPacer() { Stop(); }
  RejectionPacer(const RejectionPacer&) = delete;
  RejectionPacer& operator=(const RejectionPacer&) = delete;

  // Calls `reject` now, or later on another thread. It leaves the caller half of `time_left`, so
  // that a rejection never turns into an unknown outcome.
  using Reject = absl::AnyInvocable<void() &&>;
  void Pace(absl::Duration time_left, Reject reject);
  // Makes all held and later rejections at once. Idempotent.
  void Stop();

 private:
  absl::Duration RejectDue();

  base::Runtime* const runtime_;
  std::mutex mutex_;  // Guards the next three fields.
  absl::Duration next_at_ = -absl::InfiniteDuration();
  std::multimap<absl::Duration, Reject> held_;
  bool is_stopped_ = false;
  base::Timer timer_{runtime_, [this] { return RejectDue(); }};
};

}  // namespace holdfast::server
