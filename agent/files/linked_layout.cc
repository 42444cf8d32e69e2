#include "agent/files/linked_layout.h"

#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <cstdio>
#include <filesystem>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

#include "agent/files/file_lists.h"

namespace holdfast::agent {
namespace {

constexpr char kLinkedVersion[] = "..data/";
// The link to the current version comes first, so that it never leads to a part of one.
constexpr std::array<std::string_view, 3> kLinkedLayoutNameStarts = {"..data", "..version-",
                                                                     "..check-"};

bool IsLinkIntoVersion(const FileTree& tree, const std::string& name) {
  std::error_code ignored;
  return std::filesystem::read_symlink(tree.FullPath(name), ignored) == kLinkedVersion + name;
}

// Returns the paths of the current version, without those that somebody else has taken over.
std::vector<std::string> LinkedPaths(FileTree& tree) {
  std::vector<std::string> paths = tree.PathsBelow(kLinkedVersion);
  std::erase_if(paths, [&tree](const std::string& path) {
    const std::string name = path.substr(0, path.find('/'));
    const std::optional<struct stat> info = tree.Stat(name);
    // An editor replaces a link with a regular file.
    const bool is_own = !info.has_value() || IsLinkIntoVersion(tree, name) ||
                        (S_ISREG(info->st_mode) && name == path);
    return !is_own || !IsPathOfKeys(path);
  });
  return paths;
}

absl::Status ReplaceLink(FileTree& tree, const std::string& name) {
  const std::string source = kLinkedVersion + name;
  // A plain rename cannot put a directory in the place of a link.
  if (renameat2(tree.fd(), source.c_str(), tree.fd(), name.c_str(), RENAME_EXCHANGE) == 0 ||
      tree.Rename(source, name).ok()) {
    return absl::OkStatus();
  }
  const absl::Status status = tree.Remove(name);
  tree.Rename(source, name).IgnoreError();  // The update that follows writes whatever is missing.
  return status;
}

absl::Status ReplaceLinks(FileTree& tree, const std::vector<std::string>& links,
                          const key_files::FileAccess& access) {
  absl::StatusOr<OwnPaths> own = ReadOwnPaths(tree);
  if (!own.ok()) return own.status();
  own->insert_range(LinkedPaths(tree));
  // The program may have resolved the links when it last read the files.
  absl::Status status =
      tree.Stat(kReloadDueName).has_value()
          ? absl::OkStatus()
          : tree.Create(kReloadDueName, "", ListAccessFor(access), /*syncs=*/true);
  if (status.ok()) status = SaveOwnPaths(tree, *own, access);
  for (const std::string& name : links) {
    if (status.ok()) status = ReplaceLink(tree, name);
  }
  return status.ok() ? tree.Sync() : status;
}

}  // namespace

bool HasLinkedFiles(const FileTree& tree) { return !tree.PathsBelow(kLinkedVersion).empty(); }

absl::Status MigrateLinkedLayout(FileTree& tree, const key_files::FileAccess& access) {
  const std::vector<std::string> names = tree.Names();
  if (tree.Stat(kLinkedVersion).has_value()) {
    std::vector<std::string> links = names;
    std::erase_if(links, [&](const std::string& name) { return !IsLinkIntoVersion(tree, name); });
    if (absl::Status status = ReplaceLinks(tree, links, access); !status.ok()) return status;
  }
  // After a graceful reload, the old process may add the copy for a check until it has stopped.
  for (const std::string_view start : kLinkedLayoutNameStarts) {
    for (const std::string& name : names) {
      if (name.starts_with(start)) tree.RemoveAll(name);
    }
  }
  return absl::OkStatus();
}

}  // namespace holdfast::agent
