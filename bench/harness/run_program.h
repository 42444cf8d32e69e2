// Runs external programs as the clients of an outage drill or a benchmark.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast::bench {

// Runs `command`, given as arguments of env(1), for at most 30 s and returns everything that it
// printed. The command inherits only PATH. Its output is collected in the file `output`. Returns
// NotFound if the program is not installed, and Unknown if it fails. Thread-safe if each thread
// uses its own file.
absl::StatusOr<std::string> RunProgram(std::vector<std::string> command, const std::string& output);
// Runs the etcdctl in PATH with `args` and the v3 API, in the same way.
absl::StatusOr<std::string> RunEtcdctl(std::vector<std::string> args, const std::string& output);

// Looks for the file `name` in the directories of an environment variable such as PATH. Returns the
// absolute path of the first match, or nullopt.
std::optional<std::string> FindInSearchPath(const char* variable, const std::string& name);

}  // namespace holdfast::bench
