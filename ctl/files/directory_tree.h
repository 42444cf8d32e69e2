// Converts between a directory tree and keys with values, byte for byte: each file is a key.
// Nothing outside the directory is read or written. Writes are durable when a function returns.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "ctl/files/formats.h"

namespace holdfast::ctl {

// Reads all files under `directory`. Skips .git, and names that begin with two dots, as in a
// mounted Kubernetes ConfigMap. Follows symbolic links that stay inside the directory. Errors name
// the file. It also skips the entries that match one of the shell patterns `excluded`. A pattern
// with a slash before its end is compared with the path inside the directory, and any other with
// the name. One that ends with a slash matches only directories.
absl::StatusOr<FileValues> ReadDirectoryTree(const std::string& directory,
                                             const std::vector<std::string>& excluded = {});

// What a write has changed on disk.
struct TreeChanges {
  size_t written = 0;                     // The number of files that were created or replaced.
  std::vector<std::string> removed = {};  // The keys whose files were removed.
  size_t extra_files = 0;                 // Files that match no key, and were kept.
  // Files whose owner or group could not be preserved.
  std::vector<std::string> owner_changed = {};
};
// Creates the directory if necessary, and replaces each file that differs. `prune` removes the
// files that ReadDirectoryTree finds and `values` lacks. Returns InvalidArgument, before it writes
// anything, if a key cannot be a file or if ReadDirectoryTree would skip it.
absl::StatusOr<TreeChanges> WriteDirectoryTree(const std::string& directory,
                                               const FileValues& values, bool prune);

// Replaces the file atomically, and keeps its owner, group and mode.
absl::StatusOr<TreeChanges> ReplaceOneFile(const std::string& path, const std::string& bytes);

}  // namespace holdfast::ctl
