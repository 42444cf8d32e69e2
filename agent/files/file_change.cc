#include "agent/files/file_change.h"

#include <sys/stat.h>

#include <cstddef>
#include <iterator>
#include <optional>
#include <ranges>
#include <set>
#include <string>
#include <string_view>

namespace holdfast::agent {
namespace {

// Above this many files or directories, syncing the whole file system is faster than syncing each.
constexpr size_t kSyncedOneByOneMax = 64;

// Succeeds if an earlier process has done the step.
absl::Status DoFileStep(FileTree& tree, const FileStep& step, const std::string& staged,
                        const key_files::FileAccess& access) {
  using enum FileStep::Action;
  if (step.action == kRemove) return tree.Remove(step.path);
  if (step.action == kReplace && step.path.ends_with('/')) {
    // The owner is left as the settings have it, because it decides the mode.
    return tree.SetDirectoryAccess(step.path,
                                   {access.mode, access.owner, ExpectedAccess(tree, access).group});
  }
  if (!tree.Stat(staged).has_value()) return absl::OkStatus();
  if (step.action == kCreate && tree.Stat(step.path).has_value())
    return InTheWayError(tree, step.path);
  return tree.Rename(staged, step.path);
}

absl::Status SyncParents(FileTree& tree, const std::vector<FileStep>& steps) {
  std::set<std::string_view> parents = {""};
  for (const FileStep& step : steps) parents.insert(ParentOfPath(step.path));
  if (parents.size() > kSyncedOneByOneMax) return tree.SyncEverything();
  for (const std::string_view parent : parents) {
    // The change may have removed it.
    if (absl::Status status = tree.Sync(parent); !status.ok() && !absl::IsNotFound(status))
      return status;
  }
  return absl::OkStatus();
}

// The agent leaves its empty directories, and anybody may remove them.
void ForgetRemovedDirectories(FileTree& tree, OwnPaths& own) {
  for (auto next = own.end(); next != own.begin();) {
    const std::string& path = *std::prev(next);
    const bool is_empty = path.ends_with('/') && (next == own.end() || !next->starts_with(path));
    const auto is_directory = [](const struct stat& info) { return S_ISDIR(info.st_mode); };
    const bool is_gone = is_empty && !tree.Stat(path).transform(is_directory).value_or(false);
    next = is_gone ? own.erase(std::prev(next)) : std::prev(next);
  }
}

}  // namespace

absl::Status PrepareChange(FileTree& tree, const std::vector<FileStep>& steps,
                           const FilesByPath& files, const key_files::FileAccess& access) {
  using enum FileStep::Action;
  const bool syncs_each = steps.size() <= kSyncedOneByOneMax;
  // Everything is staged at the top. It inherits the group of a setgid directory there, and a
  // program that has only a subdirectory never sees it.
  for (const auto [index, step] : std::views::enumerate(steps)) {
    absl::Status status;
    if (step.action != kRemove && !step.path.ends_with('/')) {
      status =
          tree.Create(StagedNameOf(index), FindFile(files, step.path)->value, access, syncs_each);
    } else if (step.action == kCreate) {
      status = tree.CreateSubdirectory(StagedNameOf(index), access);
    }
    if (!status.ok()) return status;
  }
  const absl::Status status = syncs_each ? tree.Sync() : tree.SyncEverything();
  return status.ok() ? SaveChange(tree, steps, access) : status;
}

absl::Status CompleteChange(FileTree& tree, const key_files::FileAccess& access) {
  const absl::StatusOr<std::vector<FileStep>> steps = ReadChange(tree);
  if (!steps.ok()) return absl::IsNotFound(steps.status()) ? absl::OkStatus() : steps.status();
  absl::StatusOr<OwnPaths> own = ReadOwnPaths(tree);
  if (!own.ok()) return own.status();
  bool is_list_outdated = !tree.Stat(kOwnPathsName).has_value();
  absl::Status of_steps;
  for (const auto [index, step] : std::views::enumerate(*steps)) {
    const absl::Status status = DoFileStep(tree, step, StagedNameOf(index), access);
    of_steps.Update(status);
    if (!status.ok()) continue;
    is_list_outdated |= step.action == FileStep::Action::kRemove ? own->erase(step.path) > 0
                                                                 : own->insert(step.path).second;
  }
  absl::Status status = SyncParents(tree, *steps);
  if (status.ok() && is_list_outdated) {
    ForgetRemovedDirectories(tree, *own);
    status = SaveOwnPaths(tree, *own, access);
  }
  if (status.ok()) status = tree.Rename(kChangeName, kReloadDueName);
  // The next change reuses the staged names, so a power cut must not bring these steps back.
  if (status.ok()) status = tree.Sync();
  of_steps.Update(status);
  return of_steps;
}

void RemoveStaged(FileTree& tree) {
  if (tree.Stat(kChangeName).has_value()) return;
  for (const std::string& name : tree.Names()) {
    if (name.starts_with(kStagedNameStart)) tree.RemoveAll(name);
  }
}

}  // namespace holdfast::agent
