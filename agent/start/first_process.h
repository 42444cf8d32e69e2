// After a reload the process that was started first stays, and stands in for its successors (Agent
// H5). An init, a wrapper script or a supervisor takes the end of that process for the agent's.
#pragma once

#include <sys/types.h>

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/runtime.h"

namespace holdfast::agent {

// For successors: the id of the first process.
inline constexpr char kFirstProcessVariable[] = "HOLDFAST_AGENT_FIRST_PID";

// In the first process, before it starts a successor: orphans become its children. Returns the
// entry for the successor's environment.
std::string BecomeFirstProcess();

// Runs `stop` while it passes signals on to `successor`. Then it replaces the process, to free its
// memory, and waits for the end of the last successor. Returns that one's exit code.
// REQUIRES: the agent's signals and that of TellFirstProcess are blocked in all threads.
int StandInFor(base::Runtime* runtime, pid_t successor, const std::vector<std::string>& command,
               const std::function<void()>& stop);
// For the start of main. Absent: this process is not the replaced one of StandInFor.
std::optional<int> ResumeStandingIn();

// In a successor. 0: no first process stands in for this one.
pid_t FirstProcess();
// This process is killed when the first one is.
void EndWithFirstProcess(base::Runtime* runtime);
// This process has handed over.
void TellFirstProcess(pid_t successor);

}  // namespace holdfast::agent
