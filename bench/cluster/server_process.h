// Runs a server as a child process that is killed when this process exits, for whatever reason.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"

namespace holdfast::bench {

// Starts `binary` and appends its output to `log_file`. The caller must reap the child. Any thread
// may call this, and may exit before the child does. `variables` ("NAME=value") are added to the
// child's environment. If `stdio_fd` is given, it becomes the child's standard input and output,
// and only standard error goes to the log. The child does not inherit HOLDFAST_* variables.
// `binary` is a path. If it cannot be executed, the result is still OK and the child exits with
// code 127.
absl::StatusOr<pid_t> StartServer(const std::string& binary, std::vector<std::string> args,
                                  const std::string& log_file,
                                  std::vector<std::string> variables = {}, int stdio_fd = -1);

// Waits for the process to exit, without reaping it. Returns false if it still runs after
// `timeout`.
bool WaitForExit(pid_t pid, absl::Duration timeout);

// Returns the last line of a log file for use in error messages, or "" if there is none.
std::string LastLineOf(const std::string& file);

}  // namespace holdfast::bench
