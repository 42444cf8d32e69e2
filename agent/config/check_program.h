// Runs check programs. A check program is a validator written in any language: it reads the records
// of a mirrored prefix on standard input, and its exit code accepts or rejects them
// (docs/reference/agent.md, Check programs). These functions are thread-safe.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "holdfast/snapshot.h"

namespace holdfast::agent {

inline constexpr absl::Duration kCheckTimeMax = absl::Seconds(5);

// Runs `command` on `records`, and blocks until it has exited. Returns FailedPrecondition if the
// program rejects them. Returns DeadlineExceeded if there is no verdict, because the program could
// not be started or took too long. In that case the mirror tries again later.
absl::Status RunCheck(const std::vector<std::string>& command, const std::string& prefix,
                      const MirrorSnapshot& records, absl::Duration time_max = kCheckTimeMax);

// Returns InvalidArgument if the program does not exist, or if this user may not run it.
absl::Status CheckCanRun(const std::string& program);

}  // namespace holdfast::agent
