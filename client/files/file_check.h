// Runs an external command on a directory that holds the keys of a prefix as files, for example to
// validate them. RunOnFiles is thread-safe, and blocks until the command has exited.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"

namespace holdfast::key_files {

struct FileCommand {
  std::string what;                  // Names it in messages, such as "the check".
  std::vector<std::string> command;  // "{}" is replaced by the directory.
  std::string directory;
  std::string prefix;  // The prefix whose keys the files hold.
  absl::Duration time_max;
};

// Runs the command. Keys and values reach it only through the files. Returns FailedPrecondition,
// with the command's output on one line, if it fails. Returns DeadlineExceeded if it could not be
// started or took too long.
absl::Status RunOnFiles(const FileCommand& run);

}  // namespace holdfast::key_files
