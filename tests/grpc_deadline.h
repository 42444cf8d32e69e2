// Deadlines for gRPC calls on the monotonic clock (see base/steady.h). A wall-clock deadline would
// move if the system clock were set during a test.
#pragma once

#include <grpc/support/time.h>

#include "absl/time/time.h"

namespace holdfast::server {

// Returns a deadline for ClientContext::set_deadline or any other gRPC function that takes one.
inline gpr_timespec GrpcDeadline(absl::Duration from_now) {
  if (from_now == absl::InfiniteDuration()) return gpr_inf_future(GPR_CLOCK_MONOTONIC);
  return gpr_time_add(gpr_now(GPR_CLOCK_MONOTONIC),
                      gpr_time_from_micros(absl::ToInt64Microseconds(from_now), GPR_TIMESPAN));
}

}  // namespace holdfast::server
