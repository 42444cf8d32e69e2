// A directory as keys and values, and back, byte for byte. Nothing outside it is read or written.
// What is written is on disk when the function returns.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "client/ctl/files/formats.h"

namespace holdfast::ctl {

// Leaves out what is named .git, and what begins with two dots, as in a mounted ConfigMap. Follows
// symbolic links that stay inside. An error names the file.
absl::StatusOr<FileValues> ReadDirectoryTree(const std::string& directory);

struct TreeChanges {
  size_t written = 0;
  std::vector<std::string> removed = {};
  size_t others = 0;                         // files that are no key, and were left
  std::vector<std::string> taken_over = {};  // Their owner or group could not be kept.
};
// Creates the directory if need be, and replaces each file that differs. `prune` removes the files
// that ReadDirectoryTree finds beyond `values`. InvalidArgument, before anything is written: a key
// cannot be a file, or would not be read again.
absl::StatusOr<TreeChanges> WriteDirectoryTree(const std::string& directory,
                                               const FileValues& values, bool prune);

// Replaces the file in one step, and keeps its owner, group and mode.
absl::StatusOr<TreeChanges> ReplaceOneFile(const std::string& path, const std::string& bytes);

}  // namespace holdfast::ctl
