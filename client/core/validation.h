// Tracks the validation of a mirror's head, which is the newest data that it has received: which
// head was examined last, and which one the service's validators and parsers are checking.
//
//   idle --Begin--> running --Finish--> idle
//                      `--Discard--> discarded --Finish--> idle, and the head is examined again
//
// A mirror is a client's in-memory copy of a prefix. The class reads no clock, and is not
// thread-safe.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <utility>

#include "absl/time/time.h"
#include "base/check.h"
#include "client/core/version.h"

namespace holdfast::internal {

// An update whose validation has timed out is validated again after a pause, which doubles.
inline constexpr absl::Duration kRetryPauseFirst = absl::Seconds(1);
inline constexpr absl::Duration kRetryPauseMax = absl::Seconds(60);

class Validation {
 public:
  bool is_idle() const { return state_ == State::kIdle; }
  // Returns the version that is being validated, or null if there is none or it was discarded.
  const Version* candidate() const { return state_ == State::kRunning ? &candidate_ : nullptr; }

  // A head counts as examined as soon as its checks begin, so that it is checked only once.
  bool HasExamined(const Version& head) const { return examined_build_ == head.build; }
  void NoteExamined(const Version& head) { examined_build_ = head.build; }
  // Call this when the reason for rejecting the head may be gone. It does nothing during a
  // validation, whose verdict decides that anyway.
  void ExamineAgain() {
    if (is_idle()) examined_build_ = 0;
  }

  // Makes `head` the candidate. REQUIRES: is_idle() and HasExamined(head).
  void Begin(const Version& head) {
    CHECK(is_idle() && HasExamined(head));
    state_ = State::kRunning;
    candidate_ = head;
  }
  // Makes the verdict of the running validation irrelevant. Finish must still be called.
  void Discard() {
    if (!is_idle()) state_ = State::kDiscarded;
  }
  // Returns the version that the verdict is about, unless it was discarded. Call it when the
  // verdict arrives. REQUIRES: !is_idle().
  std::optional<Version> Finish() {
    CHECK(!is_idle());
    Version candidate = std::exchange(candidate_, {});
    if (std::exchange(state_, State::kIdle) == State::kRunning) return candidate;
    ExamineAgain();
    return std::nullopt;
  }

  // Returns the pause before the next retry, and doubles the one after it.
  absl::Duration NextRetryPause() {
    return std::exchange(retry_pause_, std::min(2 * retry_pause_, kRetryPauseMax));
  }
  void ResetRetryPause() { retry_pause_ = kRetryPauseFirst; }

 private:
  enum class State { kIdle, kRunning, kDiscarded };

  State state_ = State::kIdle;
  Version candidate_;
  uint64_t examined_build_ = 0;
  absl::Duration retry_pause_ = kRetryPauseFirst;
};

}  // namespace holdfast::internal
