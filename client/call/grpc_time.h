// Deadlines for gRPC. They are points on the monotonic clock: a step of the wall clock does not
// move them, and a call that waits in a loop does not start a relative one again in every round.
#pragma once

#include <algorithm>

#include <grpc/support/time.h>
#include <grpcpp/support/time.h>

#include "absl/time/time.h"

namespace holdfast::internal {

// Longer than anything we wait for, and far from gRPC's overflow.
inline constexpr absl::Duration kLongestWait = absl::Hours(24);

inline gpr_timespec GrpcDeadlineIn(absl::Duration d) {
  const absl::Duration clamped = std::clamp(d, absl::ZeroDuration(), kLongestWait);
  return gpr_time_add(gpr_now(GPR_CLOCK_MONOTONIC),
                      gpr_time_from_micros(absl::ToInt64Microseconds(clamped), GPR_TIMESPAN));
}

}  // namespace holdfast::internal
