// Other programs, as the clients of a drill or a benchmark.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast::bench {

// Runs a command, as env(1) takes it, with no variable of this process but PATH, for 30 s
// at most, and returns all that it printed; the file `output` holds that meanwhile. NotFound: it is
// not installed. Unknown: it failed. Threads: all, each with a file of its own.
absl::StatusOr<std::string> RunProgram(std::vector<std::string> command, const std::string& output);
absl::StatusOr<std::string> RunEtcdctl(std::vector<std::string> args, const std::string& output);

// Looks for a file in the directories of a variable such as PATH.
std::optional<std::string> FindAlong(const char* variable, const std::string& name);

}  // namespace holdfast::bench
