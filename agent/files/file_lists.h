// What the agent stores in a directory of files besides the files (Agent F1, and "File formats" in
// docs/internals/agent.md). It is there and not in the disk cache, so that it is lost, copied and
// mounted together with the files. The paths are those of agent/files/file_tree.h.
#pragma once

#include <cstddef>
#include <functional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "agent/files/file_tree.h"
#include "protocol/key_files.h"

namespace holdfast::agent {

// The agent's own names begin with this, and no key's path does. Programs that can read a ConfigMap
// of Kubernetes skip such names, and so do shell patterns and filters on an extension.
inline constexpr std::string_view kReservedNameStart = "..";
// Lists the paths that are the agent's.
inline constexpr char kOwnPathsName[] = "..holdfast";
// Lists the steps of a change whose new files are all on disk, until the last step is done.
inline constexpr char kChangeName[] = "..change";
// Exists from the end of a change until the reload command has succeeded.
inline constexpr char kReloadDueName[] = "..reload";
// Begins the name of each file or directory that waits to be renamed into place.
inline constexpr std::string_view kStagedNameStart = "..new-";

using OwnPaths = std::set<std::string, std::less<>>;
// Is among the own paths if the agent has created the directory itself.
inline constexpr std::string_view kTopPath = "./";

struct FileStep {
  enum class Action : char {
    kRemove = '-',
    kCreate = '+',   // The path must not exist.
    kReplace = '=',  // A directory only gets its access, so that mounts of it stay valid.
  };
  Action action;
  std::string path;
};

// Returns the name under which the new file or directory of a change's step waits.
std::string StagedNameOf(size_t step_index);

// Returns true if a key can have this path, or be below it.
bool IsPathOfKeys(std::string_view path);

// Returns the access of both lists. Whoever may list the directory may read them, and only the
// agent may write them.
key_files::FileAccess ListAccessFor(const key_files::FileAccess& access);

// A missing list of own paths counts as empty, and a missing change is NotFound.
absl::StatusOr<OwnPaths> ReadOwnPaths(FileTree& tree);
absl::StatusOr<std::vector<FileStep>> ReadChange(FileTree& tree);

// Both are atomic and durable. `access` is that of the keys' files.
absl::Status SaveOwnPaths(FileTree& tree, const OwnPaths& paths,
                          const key_files::FileAccess& access);
absl::Status SaveChange(FileTree& tree, const std::vector<FileStep>& steps,
                        const key_files::FileAccess& access);

}  // namespace holdfast::agent
