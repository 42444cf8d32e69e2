// Runs check programs. A check program is a validator written in any language: it reads the records
// of a mirror (the agent's local replica of a key prefix) on standard input, and its exit code
// accepts or rejects them (docs/reference/agent.md, Check programs). These functions are
// thread-safe.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "holdfast/snapshot.h"

namespace holdfast::agent {

// The default time limit of one run of a check program.
inline constexpr absl::Duration kCheckTimeMax = absl::Seconds(5);

// Runs `command`, a program and its arguments, and blocks until it has exited or is killed after
// `time_max`. The program gets `records` as one JSON object a line, and `prefix` in the environment
// variable HOLDFAST_CHECK_PREFIX. `command` must not be empty. Returns FailedPrecondition if the
// program rejects them. Returns DeadlineExceeded if there is no verdict, because the program could
// not be started or took too long. In that case the mirror tries again later.
absl::Status RunCheck(const std::vector<std::string>& command, const std::string& prefix,
                      const MirrorSnapshot& records, absl::Duration time_max = kCheckTimeMax);

// Returns InvalidArgument if the program does not exist, or if this user may not run it. A name
// without a slash is searched in PATH.
absl::Status CheckCanRun(const std::string& program);

}  // namespace holdfast::agent
