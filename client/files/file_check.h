// Asks a program whether some files are good. Threads: any; it blocks.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"

namespace holdfast::key_files {

struct FileCommand {
  std::string what;                  // for messages, such as "the check"
  std::vector<std::string> command;  // {} stands for the directory
  std::string directory;
  std::string prefix;  // whose keys the files are
  absl::Duration time_max;
};

// Keys and values reach the program only as the files. FailedPrecondition, with its output in one
// line: it has failed. DeadlineExceeded: it could not be started, or took too long.
absl::Status RunOnFiles(const FileCommand& run);

}  // namespace holdfast::key_files
