// Runs another program to completion, with a time limit, and captures the start of its output.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"

namespace holdfast::base {

struct ProgramOptions {
  std::vector<std::string> command;  // The program, which is searched in PATH, and its arguments.
  // NAME=value strings that are added to this process's environment.
  std::vector<std::string> variables = {};
  int input = -1;  // The descriptor for standard input, or -1 for empty input.
  // Whether to capture standard output too. Standard error is always captured.
  bool keep_output = false;
  // The program is killed after this time. Always set it, because zero is not unlimited.
  absl::Duration timeout;
};

struct ProgramResult {
  static constexpr size_t kOutputBytesMax = 1024;

  // The status from waitpid, or nullopt if the program timed out and was killed.
  std::optional<int> wait_status;
  std::string captured_output;  // The first kOutputBytesMax bytes of its output.

  // Returns true if the program exited with code 0.
  bool succeeded() const;
  // Returns the first line of `captured_output` that is not blank, without surrounding whitespace.
  std::string_view FirstLine() const;
};

// Blocks until the program exits or times out. Only a timeout kills its process group, because a
// program that exits may have started a daemon there. It is thread-safe. Returns Internal with the
// text of errno if the program cannot be started.
absl::StatusOr<ProgramResult> RunProgram(const ProgramOptions& options);

}  // namespace holdfast::base
