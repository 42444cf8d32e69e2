// Runs another program to its end, with a time limit. Threads: any; it blocks.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"

namespace holdfast::base {

struct ProgramTerms {
  std::vector<std::string> command;         // The program is looked for in PATH.
  std::vector<std::string> variables = {};  // NAME=value, in addition to this process's
  int input = -1;                           // a descriptor; -1: the input is empty
  bool keep_output = false;                 // False: only standard error is kept.
  absl::Duration time_max;
};

struct ProgramEnd {
  static constexpr size_t kSaidBytesMax = 1024;

  std::optional<int> wait_status;  // nullopt: it took too long, and was killed
  std::string said;                // the beginning of what it has written

  bool succeeded() const;
  std::string_view FirstLine() const;
};

// Nothing that the program has started in its process group outlives it.
// Internal, with the system's words: it could not be started.
absl::StatusOr<ProgramEnd> RunProgram(const ProgramTerms& terms);

}  // namespace holdfast::base
