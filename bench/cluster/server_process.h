// A server as a child process that ends with this one, whatever ends it.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"

namespace holdfast::bench {

// Its output is added to `log_file`. The caller reaps it. Any thread may start one and end before
// it does. `variables` ("NAME=value") are set in its environment. `talk_fd`, if given, is its
// standard input and output, and the log has its errors alone.
absl::StatusOr<pid_t> StartServer(const std::string& binary, std::vector<std::string> args,
                                  const std::string& log_file,
                                  std::vector<std::string> variables = {}, int talk_fd = -1);

// False if the process still runs after `timeout`. It is not reaped.
bool WaitForEnd(pid_t pid, absl::Duration timeout);

// Of a log, for messages; empty if there is none.
std::string LastLineOf(const std::string& file);

}  // namespace holdfast::bench
