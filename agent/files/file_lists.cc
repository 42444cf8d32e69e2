#include "agent/files/file_lists.h"

#include <sys/stat.h>

#include <algorithm>
#include <ranges>
#include <utility>

#include <fmt/format.h>

#include "base/user_text.h"

namespace holdfast::agent {
namespace {

constexpr std::string_view kFileListHeader = "holdfast-files 1\n";
// The default of "max_bytes", which counts the keys too.
constexpr size_t kFileListBytesMax = size_t{1} << 30;

absl::Status DamagedListError(const FileTree& tree, const char* name) {
  return absl::DataLossError(fmt::format("{} is damaged, or is from a later release: delete it",
                                         base::EscapeForMessage(tree.FullPath(name))));
}

absl::StatusOr<std::vector<std::string>> ReadFileList(FileTree& tree, const char* name) {
  const absl::StatusOr<std::string> bytes = tree.Read(name, kFileListBytesMax);
  if (!bytes.ok()) return bytes.status();
  if (!bytes->starts_with(kFileListHeader)) return DamagedListError(tree, name);
  std::string_view rest = std::string_view(*bytes).substr(kFileListHeader.size());
  if (!rest.empty() && !rest.ends_with('\0')) return DamagedListError(tree, name);
  if (!rest.empty()) rest.remove_suffix(1);
  return rest | std::views::split('\0') | std::ranges::to<std::vector<std::string>>();
}

absl::Status SaveFileList(FileTree& tree, const char* name, std::ranges::range auto&& entries,
                          const key_files::FileAccess& access) {
  std::string bytes(kFileListHeader);
  for (const std::string& entry : entries) bytes.append(entry).push_back('\0');
  const std::string staged = fmt::format("{}list", kStagedNameStart);
  tree.RemoveAll(staged);
  absl::Status status = tree.Create(staged, bytes, ListAccessFor(access), /*syncs=*/true);
  if (status.ok()) status = tree.Rename(staged, name);
  return status.ok() ? tree.Sync() : status;
}

}  // namespace

std::string StagedNameOf(size_t step_index) {
  return fmt::format("{}{}", kStagedNameStart, step_index);
}

bool IsPathOfKeys(std::string_view path) {
  if (path.ends_with('/')) path.remove_suffix(1);
  return !path.starts_with(kReservedNameStart) && key_files::PathOfKey("", path).ok();
}

key_files::FileAccess ListAccessFor(const key_files::FileAccess& access) {
  key_files::FileAccess of_list = key_files::DirectoryAccessFor(access);
  of_list.mode &= DEFFILEMODE;
  return of_list;
}

absl::StatusOr<OwnPaths> ReadOwnPaths(FileTree& tree) {
  absl::StatusOr<std::vector<std::string>> paths = ReadFileList(tree, kOwnPathsName);
  if (absl::IsNotFound(paths.status())) return OwnPaths();
  if (!paths.ok()) return paths.status();
  const auto is_valid = [](std::string_view path) {
    return path == kTopPath || IsPathOfKeys(path);
  };
  if (!std::ranges::all_of(*paths, is_valid)) return DamagedListError(tree, kOwnPathsName);
  return *paths | std::views::as_rvalue | std::ranges::to<OwnPaths>();
}

absl::StatusOr<std::vector<FileStep>> ReadChange(FileTree& tree) {
  using enum FileStep::Action;
  const absl::StatusOr<std::vector<std::string>> entries = ReadFileList(tree, kChangeName);
  if (!entries.ok()) return entries.status();
  std::vector<FileStep> steps;
  for (const std::string& entry : *entries) {
    if (entry.empty()) return DamagedListError(tree, kChangeName);
    const auto& [action, path] = steps.emplace_back(FileStep::Action{entry[0]}, entry.substr(1));
    if ((action != kRemove && action != kCreate && action != kReplace) || !IsPathOfKeys(path))
      return DamagedListError(tree, kChangeName);
  }
  return steps;
}

absl::Status SaveOwnPaths(FileTree& tree, const OwnPaths& paths,
                          const key_files::FileAccess& access) {
  return SaveFileList(tree, kOwnPathsName, paths, access);
}

absl::Status SaveChange(FileTree& tree, const std::vector<FileStep>& steps,
                        const key_files::FileAccess& access) {
  const auto encode = [](const FileStep& step) {
    return std::to_underlying(step.action) + step.path;
  };
  return SaveFileList(tree, kChangeName, steps | std::views::transform(encode), access);
}

}  // namespace holdfast::agent
