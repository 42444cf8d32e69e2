// Carries out a planned change of a directory, in two phases (Agent F1). An error or a crash in the
// first leaves all files as they were. The second only renames and removes, and any later process
// can repeat it.
#pragma once

#include <vector>

#include "absl/status/status.h"
#include "agent/files/change_plan.h"
#include "agent/files/file_lists.h"
#include "agent/files/file_tree.h"
#include "protocol/key_files.h"

namespace holdfast::agent {

// Writes the new files and directories under staged names, syncs them, and saves the steps.
// REQUIRES: there is no saved change, and nothing is staged.
absl::Status PrepareChange(FileTree& tree, const std::vector<FileStep>& steps,
                           const FilesByPath& files, const key_files::FileAccess& access);

// Does the steps of the saved change, if there is one, and marks the reload as due. A step that
// fails is given up and reported, because it must not block the change that would cure it.
absl::Status CompleteChange(FileTree& tree, const key_files::FileAccess& access);

// Removes what is staged, unless a saved change needs it.
void RemoveStaged(FileTree& tree);

}  // namespace holdfast::agent
