// Migrates a directory from the layout of releases up to 1.0.0 (Agent F7):
//
//   nginx.conf -> ..data/nginx.conf    a symbolic link for each name at the top
//   ..data -> ..version-XXXXXX         the link to the current version
//   ..version-XXXXXX/nginx.conf
#pragma once

#include "absl/status/status.h"
#include "agent/files/file_tree.h"
#include "protocol/key_files.h"

namespace holdfast::agent {

// Returns true if the directory has that layout, and its current version is not empty.
bool HasLinkedFiles(const FileTree& tree);

// Moves the files and subdirectories of the current version in place of their links, marks the
// reload as due, and removes the rest of the layout. Each file stays readable under its path
// throughout. It does nothing to a directory without the layout, and can be repeated after a crash.
absl::Status MigrateLinkedLayout(FileTree& tree, const key_files::FileAccess& access);

}  // namespace holdfast::agent
