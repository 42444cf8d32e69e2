// Gives the caller of a reload its result (Agent H6). A request is a SIGHUP that carries a random
// number. Half of that number names an abstract socket on which the caller waits. The response
// repeats all of it, because every local user can see the socket's name.
#pragma once

#include <sys/types.h>

#include <csignal>

#include "absl/status/status.h"
#include "base/runtime.h"

namespace holdfast::agent {

// Asks the process `agent` to reload, and blocks until it responds. Returns Aborted if the process
// exits without a response, and DeadlineExceeded if the outcome is unknown.
absl::Status RequestReload(base::Runtime* runtime, pid_t agent);
// Sends `result` to the sender of the SIGHUP `request`, if it waits for one. This never blocks.
void RespondToReload(const siginfo_t& request, const absl::Status& result);

}  // namespace holdfast::agent
