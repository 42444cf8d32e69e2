// Runs an external command on a directory that holds the keys of a prefix as files, for example to
// validate them. RunOnFiles is thread-safe, and blocks until the command has exited.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"

namespace holdfast::key_files {

struct FileCommand {
  std::string what;  // Names it in messages, such as "the check".
  // The program and its arguments. Each "{}" in them is replaced by the directory.
  std::vector<std::string> command;
  std::string directory;  // The command also gets it as $HOLDFAST_CHECK_DIR.
  std::string prefix;     // The prefix whose keys the files hold, passed as $HOLDFAST_CHECK_PREFIX.
  absl::Duration time_max;
};

// Runs the command, and returns OK if it exits with code 0. Keys and values reach it only through
// the files. Returns FailedPrecondition, with the command's output on one line, if it fails.
// Returns DeadlineExceeded if it could not be started or took too long.
absl::Status RunOnFiles(const FileCommand& run);

}  // namespace holdfast::key_files
