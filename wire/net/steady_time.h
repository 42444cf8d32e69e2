// Time points for deadlines. They use the monotonic clock, because Abseil's times jump when the
// wall clock is set.
#pragma once

#include <chrono>

#include "absl/time/time.h"
#include "base/runtime.h"

namespace holdfast::server {

using SteadyTime = std::chrono::steady_clock::time_point;
inline SteadyTime SteadyNow() { return std::chrono::steady_clock::now(); }
inline SteadyTime::duration ToSteady(absl::Duration d) { return absl::ToChronoNanoseconds(d); }
// Reads the monotonic clock of `runtime` instead, which a test can replace.
inline SteadyTime SteadyNow(const base::Runtime* runtime) {
  return SteadyTime(ToSteady(runtime->Now()));
}

}  // namespace holdfast::server
