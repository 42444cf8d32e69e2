#include "agent/files/change_plan.h"

#include <sys/stat.h>

#include <algorithm>
#include <optional>
#include <ranges>
#include <set>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "base/user_text.h"

namespace holdfast::agent {
namespace {

class ChangePlanner {
 public:
  using enum FileStep::Action;

  ChangePlanner(FileTree& tree, OwnPaths own, const key_files::FileAccess& access)
      : tree_(tree),
        own_(std::move(own)),
        access_(ExpectedAccess(tree, access)),
        directory_mode_(key_files::DirectoryAccessFor(access).mode) {}

  absl::StatusOr<std::vector<FileStep>> Plan(const FilesByPath& files,
                                             const FilesByPath& written) && {
    // Removals come first, because they may free a path for a file or for a directory.
    for (const std::string& path : own_) {
      if (!path.ends_with('/') && FindFile(files, path) == nullptr) Add(kRemove, path);
    }
    for (const auto& [path, value] : files) {
      const key_files::KeyFile* const before = FindFile(written, path);
      if (before != nullptr && before->value == value && own_.contains(path)) continue;
      absl::Status status = PlanDirectory(ParentOfPath(path));
      if (status.ok()) status = PlanFile(path, value);
      if (!status.ok()) return status;
    }
    return std::move(steps_);
  }

 private:
  void Add(FileStep::Action action, std::string_view path) {
    steps_.emplace_back(action, std::string(path));
  }

  // A directory that somebody else has created, perhaps in order to mount it, is used as it is.
  absl::Status PlanDirectory(std::string_view path) {
    if (path.empty() || !planned_directories_.insert(path).second) return absl::OkStatus();
    if (absl::Status status = PlanDirectory(ParentOfPath(path)); !status.ok()) return status;
    const std::string_view as_file = path.substr(0, path.size() - 1);
    const std::optional<struct stat> info = tree_.Stat(path);
    if (!info.has_value() || !S_ISDIR(info->st_mode)) {
      if (info.has_value() && !own_.contains(as_file)) return InTheWayError(tree_, as_file);
      Add(kCreate, path);
    } else if (own_.contains(path) && ((info->st_mode & ACCESSPERMS) != directory_mode_ ||
                                       info->st_gid != access_.group)) {
      Add(kReplace, path);
    }
    return absl::OkStatus();
  }

  absl::Status PlanFile(std::string_view path, std::string_view value) {
    const std::optional<struct stat> info = tree_.Stat(path);
    if (!info.has_value() || S_ISDIR(info->st_mode)) {
      const absl::Status status =
          info.has_value() ? PlanRemovalOf(fmt::format("{}/", path)) : absl::OkStatus();
      Add(kCreate, path);
      return status;
    }
    const bool has_value = S_ISREG(info->st_mode) && std::cmp_equal(info->st_size, value.size()) &&
                           Contains(path, value);
    // A file that equals its key becomes the agent's, so that a lost list repairs itself.
    if (!has_value && !own_.contains(path)) return InTheWayError(tree_, path);
    if (!has_value || !own_.contains(path) || info->st_mode != (S_IFREG | access_.mode) ||
        info->st_uid != access_.owner || info->st_gid != access_.group) {
      Add(kReplace, path);
    }
    return absl::OkStatus();
  }

  bool Contains(std::string_view path, std::string_view value) {
    const absl::StatusOr<std::string> content = tree_.Read(path, value.size());
    return content.ok() && *content == value;
  }

  // The agent's files in the directory have no keys any more, so their removal is planned already.
  absl::Status PlanRemovalOf(const std::string& directory) {
    if (!own_.contains(directory))
      return InTheWayError(tree_, directory.substr(0, directory.size() - 1));
    for (const std::string& inner : tree_.PathsBelow(directory) | std::views::reverse) {
      const std::string path = directory + inner;
      if (!own_.contains(path)) return InTheWayError(tree_, path);
      if (path.ends_with('/')) Add(kRemove, path);
    }
    Add(kRemove, directory);
    return absl::OkStatus();
  }

  FileTree& tree_;
  const OwnPaths own_;
  const key_files::FileAccess access_;
  const mode_t directory_mode_;
  std::set<std::string_view> planned_directories_;
  std::vector<FileStep> steps_;
};

}  // namespace

key_files::FileAccess ExpectedAccess(FileTree& tree, const key_files::FileAccess& access) {
  const std::optional<struct stat> list = tree.Stat(kOwnPathsName);
  if (!list.has_value()) return access;
  return {access.mode, access.owner.value_or(list->st_uid), access.group.value_or(list->st_gid)};
}

absl::Status InTheWayError(const FileTree& tree, std::string_view path) {
  return absl::FailedPreconditionError(
      fmt::format("{} is in the way, and is not the agent's: move it",
                  base::EscapeForMessage(tree.FullPath(path))));
}

absl::StatusOr<std::vector<FileStep>> PlanChange(FileTree& tree, const FilesByPath& files,
                                                 const FilesByPath& written,
                                                 const key_files::FileAccess& access) {
  absl::StatusOr<OwnPaths> own = ReadOwnPaths(tree);
  if (!own.ok()) return own.status();
  return ChangePlanner(tree, *std::move(own), access).Plan(files, written);
}

const key_files::KeyFile* FindFile(const FilesByPath& files, std::string_view path) {
  const auto file = std::ranges::lower_bound(files, path, {}, &key_files::KeyFile::key);
  return file != files.end() && file->key == path ? &*file : nullptr;
}

}  // namespace holdfast::agent
