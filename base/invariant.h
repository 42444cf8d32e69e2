// INVARIANT checks a condition that only a bug can break, but that depends on replicated data. A
// CHECK there would stop every member or agent at once, and again after each restart. So this logs
// an error and returns false, and the caller gives up only the work at hand:
//
//   if (!INVARIANT(next.step() >= rollout.step())) return base::ErrInvariant();
#pragma once

#include <atomic>

#include "absl/status/status.h"
#include "base/check.h"
#include "base/log.h"
#include "base/log_limit.h"

namespace holdfast::base {

// The simulation sets this, so that a broken invariant fails its run like a CHECK.
inline std::atomic<bool> invariants_are_fatal = false;

[[nodiscard]] inline bool CheckInvariant(bool holds, const char* file, int line, const char* text) {
  if (holds) return true;
  if (invariants_are_fatal) CheckFailed(file, line, text);
  static LogLimit limit;
  if (const auto left_out = limit.Allow()) {
    LOG_ERROR("{}:{}: an invariant is broken, which is a bug in Holdfast: {}{}", file, line, text,
              SuppressedSuffix(*left_out));
  }
  return false;
}

inline absl::Status ErrInvariant() {
  return absl::InternalError(
      "holdfast: an internal check has failed; nothing was written: see the member's log");
}

}  // namespace holdfast::base

#define INVARIANT(condition) \
  ::holdfast::base::CheckInvariant((condition), __FILE__, __LINE__, #condition)
