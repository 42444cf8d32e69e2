// Compares a directory with the files that it should have, and decides which steps lead there. It
// changes nothing.
#pragma once

#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "agent/files/file_lists.h"
#include "agent/files/file_tree.h"
#include "protocol/key_files.h"

namespace holdfast::agent {

// The `key` of each file is its path. They are sorted by it.
using FilesByPath = std::vector<key_files::KeyFile>;

// Returns `access` with its owner and group both set. Where the settings name none, they are what a
// new file gets. The list of own paths shows that, even on a file system that maps ids.
key_files::FileAccess ExpectedAccess(FileTree& tree, const key_files::FileAccess& access);

// Returns the error for an entry that a key needs the path of, and that is somebody else's.
absl::Status InTheWayError(const FileTree& tree, std::string_view path);

// Returns the steps in the order in which they must be done, or InTheWayError. A file that is equal
// in `files` and in `written` is assumed to be in place, and is not looked at.
//
// A subdirectory is removed only if a file needs its path. An empty one may be mounted or watched,
// which the agent cannot see, and a new one of the same name would not be.
absl::StatusOr<std::vector<FileStep>> PlanChange(FileTree& tree, const FilesByPath& files,
                                                 const FilesByPath& written,
                                                 const key_files::FileAccess& access);

// Returns the file at `path`, or null.
const key_files::KeyFile* FindFile(const FilesByPath& files, std::string_view path);

}  // namespace holdfast::agent
