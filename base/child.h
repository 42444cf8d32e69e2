// Starts child processes. All functions are thread-safe.
#pragma once

#include <sys/types.h>
#include <unistd.h>

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "base/file.h"

namespace holdfast::base {

// Blocks until all of `bytes` is written. On failure, returns Internal with the text of errno.
absl::Status WriteAll(int fd, std::string_view bytes);

// Returns the environment of this process, as NAME=value strings.
std::vector<std::string> Environment();

struct ChildOptions {
  // The program, which is searched in PATH, and its arguments.
  std::vector<std::string> command;
  std::vector<std::string> environment;  // The child's whole environment, as NAME=value strings.
  // These become the child's descriptors 0, 1, 2 and so on. It inherits no others.
  std::vector<int> descriptors;
  // Puts the child in a new process group, so that it can be killed together with its descendants.
  bool new_process_group = false;
};
// Starts a child and returns its pid. Uses posix_spawn, because gRPC does not survive a fork. No
// signal is blocked or ignored in the child. On failure, returns Internal with the text of errno.
// The caller must reap the child with waitpid.
absl::StatusOr<pid_t> StartChild(const ChildOptions& options);

// Describes a status from waitpid, such as "exited with code 3" or "was killed by signal 9".
std::string DescribeExit(int wait_status);

}  // namespace holdfast::base
