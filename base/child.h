// Starts other programs. Threads: any.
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

// Blocks until all is written. Internal: with the system's words.
absl::Status WriteAll(int fd, std::string_view bytes);

// This process's, as NAME=value.
std::vector<std::string> Environment();

struct ChildTerms {
  std::vector<std::string> command;  // the program is looked for in PATH
  std::vector<std::string> environment;
  std::vector<int> descriptors;  // its 0, 1, 2 and so on; it has no others
  bool own_group = false;        // so that it can be killed with all that it has started
};
// By posix_spawn, as gRPC does not survive a fork. No signal is blocked or ignored in the child.
// Internal: with the system's words.
absl::StatusOr<pid_t> StartChild(const ChildTerms& terms);

// "ended with 3" or "was killed by signal 9", of what waitpid has told.
std::string HowItEnded(int wait_status);

}  // namespace holdfast::base
