// When to try an inner call again, and when to give up.
//
// Pauses double from kPauseMin to kPauseMax. What fails for longer than the time to give up,
// counted from the first failure after the last success, is given up.
#pragma once

#include <optional>

#include "absl/status/status.h"
#include "absl/time/time.h"

namespace holdfast::server {

class RetryPause {
 public:
  static constexpr absl::Duration kPauseMin = absl::Milliseconds(20);
  static constexpr absl::Duration kPauseMax = absl::Seconds(1);

  explicit RetryPause(absl::Duration give_up_after) : give_up_after_(give_up_after) {}

  // True if the same call may succeed later. `wants_leader`: then "no leader" is an answer.
  static bool WorthRetrying(const absl::Status& status, bool wants_leader);

  // How long to wait before the next try; nullopt: give up.
  std::optional<absl::Duration> Next(absl::Duration now);
  // Something worked: the time to give up starts anew, at the next failure.
  void Progress() { failing_since_.reset(); }
  // It worked for so long that the next failure is another one: pauses start anew too.
  void Succeeded();

 private:
  const absl::Duration give_up_after_;
  std::optional<absl::Duration> failing_since_;
  absl::Duration pause_;
};

}  // namespace holdfast::server
