// Deadlines of gRPC calls by the steady clock (base/steady.h): as a time of day they would move
// when somebody sets the clock.
#pragma once

#include <grpc/support/time.h>

#include "absl/time/time.h"

namespace holdfast::server {

// For ClientContext::set_deadline and all else that takes one.
inline gpr_timespec GrpcDeadline(absl::Duration from_now) {
  if (from_now == absl::InfiniteDuration()) return gpr_inf_future(GPR_CLOCK_MONOTONIC);
  return gpr_time_add(gpr_now(GPR_CLOCK_MONOTONIC),
                      gpr_time_from_micros(absl::ToInt64Microseconds(from_now), GPR_TIMESPAN));
}

}  // namespace holdfast::server
