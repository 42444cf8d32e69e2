#include "agent/files/file_directory.h"

#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <optional>
#include <string_view>

#include <fmt/format.h>

#include "agent/files/change_plan.h"
#include "agent/files/file_change.h"
#include "agent/files/file_lists.h"
#include "agent/files/file_tree.h"
#include "agent/files/linked_layout.h"
#include "base/file.h"
#include "base/user_text.h"

namespace holdfast::agent {
namespace {

// Like mkdir. A directory that inherits the setgid bit would lose it in a chmod, so it gets its
// exact mode at once. That takes a child process, because all threads share the umask.
int MakeTopDirectory(const std::string& path, mode_t mode) {
  struct stat parent = {};
  if (access(path.c_str(), F_OK) == 0 || stat(base::DirectoryOf(path).c_str(), &parent) != 0 ||
      (parent.st_mode & S_ISGID) == 0)
    return mkdir(path.c_str(), S_IRWXU);
  const pid_t child = _Fork();  // It does not run gRPC's fork handlers.
  if (child == 0) {
    umask(0);
    _exit(mkdir(path.c_str(), mode) == 0 ? 0 : errno);
  }
  int end = 0;
  if (child < 0 || waitpid(child, &end, 0) < 0) return -1;
  errno = WEXITSTATUS(end);
  return end == 0 ? 0 : -1;
}

}  // namespace

absl::Status FileDirectory::CheckKeys(const Files& files) const {
  if (absl::Status status = key_files::CheckKeyFiles(prefix_, files); !status.ok()) return status;
  for (const key_files::KeyFile& file : files) {
    const std::string_view path = file.key.substr(prefix_.size());
    if (!path.starts_with(kReservedNameStart)) continue;
    return absl::InvalidArgumentError(fmt::format(
        "'{}' cannot be a file, because the agent keeps names that begin with two dots for itself",
        base::EscapeForMessage(path)));
  }
  return absl::OkStatus();
}

FileDirectory::Files FileDirectory::ByPath(const Files& files) const {
  Files by_path = files;
  for (key_files::KeyFile& file : by_path) file.key.remove_prefix(prefix_.size());
  return by_path;
}

bool FileDirectory::Matches(const Files& files) const {
  absl::StatusOr<FileTree> tree = FileTree::Open(path_);
  if (!tree.ok() || !tree->Stat(kOwnPathsName).has_value() || tree->Stat(kChangeName).has_value())
    return false;
  const auto steps = PlanChange(*tree, ByPath(files), {}, access_);
  return steps.ok() && steps->empty();
}

bool FileDirectory::HasFiles() const {
  absl::StatusOr<FileTree> tree = FileTree::Open(path_);
  if (!tree.ok()) return false;
  const auto is_file = [&tree](const std::string& path) {
    return !path.ends_with('/') && tree->Stat(path).has_value();
  };
  return std::ranges::any_of(ReadOwnPaths(*tree).value_or(OwnPaths()), is_file) ||
         HasLinkedFiles(*tree);
}

absl::StatusOr<bool> FileDirectory::Update(const Files& files, const Files* written) const {
  // An override, or a disk cache that is served unchecked, has not passed this.
  absl::Status status = CheckKeys(files);
  const bool is_first = access(fmt::format("{}/{}", path_, kOwnPathsName).c_str(), F_OK) != 0;
  if (status.ok() && is_first) status = Create();
  if (!status.ok()) return status;
  absl::StatusOr<FileTree> tree = FileTree::Open(path_);
  if (!tree.ok()) return tree.status();
  const bool compares_all = is_first || written == nullptr;
  if (compares_all) status = Tidy(*tree);
  if (compares_all && status.ok()) status = AdoptSettings(*tree);
  if (!status.ok()) return status;
  const Files by_path = ByPath(files);
  const auto steps = PlanChange(*tree, by_path, compares_all ? Files() : ByPath(*written), access_);
  if (!steps.ok()) return steps.status();
  if (steps->empty() && !is_first) return false;
  status = PrepareChange(*tree, *steps, by_path, access_);
  if (status.ok()) status = CompleteChange(*tree, access_);
  if (status.ok()) return true;
  RemoveStaged(*tree);
  return status;
}

absl::Status FileDirectory::Create() const {
  if (MakeTopDirectory(path_, key_files::DirectoryAccessFor(access_).mode) != 0)
    return errno == EEXIST ? absl::OkStatus() : FilesError("create", path_, errno);
  absl::StatusOr<FileTree> tree = FileTree::Open(path_);
  absl::Status status = tree.ok() ? tree->SetDirectoryAccess("", access_) : tree.status();
  base::SyncDirectory(base::DirectoryOf(path_), FilesError).IgnoreError();  // It may be unreadable.
  if (status.ok()) status = SaveOwnPaths(*tree, {std::string(kTopPath)}, access_);
  if (!status.ok()) rmdir(path_.c_str());
  return status;
}

absl::Status FileDirectory::Tidy(FileTree& tree) const {
  const absl::Status status = CompleteChange(tree, access_);
  RemoveStaged(tree);
  return status.ok() ? MigrateLinkedLayout(tree, access_) : status;
}

// The list of own paths has the access of the settings under which it was written. Once it has that
// of today's, PlanChange finds the files and subdirectories that lack it.
absl::Status FileDirectory::AdoptSettings(FileTree& tree) const {
  const std::optional<struct stat> top = tree.Stat(kTopPath);
  const std::optional<struct stat> list = tree.Stat(kOwnPathsName);
  const absl::StatusOr<OwnPaths> own = ReadOwnPaths(tree);
  if (!top.has_value() || !own.ok()) return own.status();
  const bool passes_group_on = (top->st_mode & S_ISGID) != 0;
  const gid_t group = access_.group.value_or(passes_group_on ? top->st_gid : getegid());
  const bool is_outdated =
      list.has_value() && (list->st_uid != geteuid() || list->st_gid != group ||
                           (list->st_mode & ACCESSPERMS) != ListAccessFor(access_).mode);
  // The mode of a directory that the agent has not created was chosen to control access. It is left
  // alone, unless it shuts out the very owner or group that the settings name.
  const bool shuts_out = (access_.owner.has_value() || access_.group.has_value()) &&
                         top->st_uid == geteuid() && top->st_mode == (S_IFDIR | S_IRWXU);
  if (shuts_out || (is_outdated && own->contains(kTopPath) && !passes_group_on))
    tree.SetDirectoryAccess("", {access_.mode, access_.owner, group}).IgnoreError();
  return is_outdated ? SaveOwnPaths(tree, *own, access_) : absl::OkStatus();
}

absl::Status FileDirectory::CompleteInterruptedChange() const {
  absl::StatusOr<FileTree> tree = FileTree::Open(path_);
  if (!tree.ok()) return absl::IsNotFound(tree.status()) ? absl::OkStatus() : tree.status();
  const absl::Status status = CompleteChange(*tree, access_);
  RemoveStaged(*tree);
  return status;
}

void FileDirectory::RemoveLeftovers() const {
  if (absl::StatusOr<FileTree> tree = FileTree::Open(path_); tree.ok()) Tidy(*tree).IgnoreError();
}

bool FileDirectory::IsReloadDue() const {
  return access(fmt::format("{}/{}", path_, kReloadDueName).c_str(), F_OK) == 0;
}

void FileDirectory::MarkReloaded() const {
  unlink(fmt::format("{}/{}", path_, kReloadDueName).c_str());
}

}  // namespace holdfast::agent
