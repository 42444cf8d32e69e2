// Points in time for deadlines: monotonic, since Abseil's move when the wall clock is set.
#pragma once

#include <chrono>

#include "absl/time/time.h"

namespace holdfast::server {

using SteadyTime = std::chrono::steady_clock::time_point;
inline SteadyTime SteadyNow() { return std::chrono::steady_clock::now(); }
inline SteadyTime::duration ToSteady(absl::Duration d) { return absl::ToChronoNanoseconds(d); }

}  // namespace holdfast::server
