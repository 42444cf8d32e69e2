// Keeps the agent's original pid alive across graceful reloads, each of which starts a new process.
// An init system, a wrapper script or a supervisor would take the exit of the original process for
// the exit of the agent. That "first process" therefore stays, forwards signals to the newest agent
// process, and exits with its exit code (Agent H5). A successor is an agent process that a reload
// has started.
#pragma once

#include <sys/types.h>

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/runtime.h"

namespace holdfast::agent {

// The environment variable that passes the pid of the first process to its successors.
inline constexpr char kFirstProcessVariable[] = "HOLDFAST_AGENT_FIRST_PID";

// Makes this process a subreaper, so that orphaned successors become its children. The first
// process calls it before it starts a successor. Returns the NAME=value entry of
// kFirstProcessVariable for the successor's environment.
std::string BecomeFirstProcess();

// Process 1 inherits the orphans of check and reload commands, and has to reap them. It therefore
// supervises from the start, and this function returns only in its child, which runs the agent.
// REQUIRES: there is no other thread, and signals are blocked as for SuperviseSuccessors.
void ForkUnderInit();

// The first process calls this after a graceful reload. It runs `stop`, which shuts down its own
// agent, on another thread while it forwards signals to `successor`. Then it re-executes this
// binary, with `command` as its argv, to free the process's memory, and waits for the last
// successor to exit. The re-executed process gets that successor's exit code from
// ResumeSupervising. This function returns it only if re-executing fails. The code is 128 plus the
// signal number if the successor was killed.
// REQUIRES: all threads block SIGTERM, SIGINT and SIGHUP, which it forwards, and SIGRTMIN, which
// NotifyFirstProcess sends.
int SuperviseSuccessors(base::Runtime* runtime, pid_t successor,
                        const std::vector<std::string>& command, const std::function<void()>& stop);
// Call this at the start of main. If SuperviseSuccessors has re-executed this process, it continues
// to supervise and returns the exit code. Otherwise it returns nullopt.
std::optional<int> ResumeSupervising();

// In a successor, returns the pid of the first process, or 0 if none supervises this process.
pid_t FirstProcess();
// Makes this process kill itself when the first process ends. A successor calls this and
// NotifyFirstProcess only if FirstProcess() is not 0.
void ExitWithFirstProcess(base::Runtime* runtime);
// Tells the first process that `successor` has replaced this process in a graceful reload.
void NotifyFirstProcess(pid_t successor);

}  // namespace holdfast::agent
