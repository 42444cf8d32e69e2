// A validator in any language: a program that is given a set of records and says yes or no
// (docs/reference/agent.md, Check programs). Threads: any; it blocks until the program has ended.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "holdfast/snapshot.h"

namespace holdfast::agent {

inline constexpr absl::Duration kCheckTimeMax = absl::Seconds(5);

// FailedPrecondition: the program said no. DeadlineExceeded: it said nothing, for it could not be
// started or took too long; a mirror asks again after that.
absl::Status RunCheck(const std::vector<std::string>& command, const std::string& prefix,
                      const MirrorSnapshot& records, absl::Duration time_max = kCheckTimeMax);

// InvalidArgument: there is no such program, or this user may not run it.
absl::Status CheckCanRun(const std::string& program);

}  // namespace holdfast::agent
