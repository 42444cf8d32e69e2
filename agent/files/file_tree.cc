#include "agent/files/file_tree.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <ranges>
#include <system_error>

#include <fmt/format.h>

#include "base/user_text.h"

namespace holdfast::agent {
namespace {

// linkat needs a privilege to name an open file in any other way.
constexpr char kOwnDescriptors[] = "/proc/self/fd";

std::string_view WithoutFinalSlash(std::string_view path) {
  return path.substr(0, path.size() - (path.ends_with('/') ? 1 : 0));
}

std::string LastNameOf(std::string_view path) {
  return std::string(WithoutFinalSlash(path).substr(ParentOfPath(path).size()));
}

bool MeansAbsent(int error) { return error == ENOENT || error == ENOTDIR || error == ELOOP; }

}  // namespace

absl::Status FilesError(std::string_view action, const std::string& path, int error) {
  return {MeansAbsent(error) ? absl::StatusCode::kNotFound : absl::StatusCode::kInternal,
          fmt::format("cannot {} {}: {}{}", action, base::EscapeForMessage(path),
                      std::generic_category().message(error),
                      error == EROFS
                          ? " (under systemd, add it to ReadWritePaths= and restart the agent)"
                          : "")};
}

std::string_view ParentOfPath(std::string_view path) {
  return path.substr(0, WithoutFinalSlash(path).rfind('/') + 1);
}

absl::StatusOr<FileTree> FileTree::Open(std::string directory) {
  base::OwnedFd top(open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!top.valid()) return FilesError("open", directory, errno);
  return FileTree(std::move(directory), std::move(top));
}

int FileTree::Enter(std::string_view directory) {
  if (directory.empty()) return fd();
  if (directory == entered_path_) return entered_.get();
  base::OwnedFd inner;
  for (const auto name : std::views::split(WithoutFinalSlash(directory), '/')) {
    const int next =
        openat(inner.valid() ? inner.get() : fd(), std::string(name.begin(), name.end()).c_str(),
               O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (next < 0) return -1;
    inner = base::OwnedFd(next);
  }
  entered_path_ = directory;
  entered_ = std::move(inner);
  return entered_.get();
}

std::optional<struct stat> FileTree::Stat(std::string_view path) {
  const int parent = Enter(ParentOfPath(path));
  struct stat info = {};
  if (parent < 0 || fstatat(parent, LastNameOf(path).c_str(), &info, AT_SYMLINK_NOFOLLOW) != 0)
    return std::nullopt;
  return info;
}

absl::StatusOr<std::string> FileTree::Read(std::string_view path, size_t bytes_max) {
  const std::string full = FullPath(path);
  const int parent = Enter(ParentOfPath(path));
  if (parent < 0) return FilesError("read", full, errno);
  const base::OwnedFd file(
      openat(parent, LastNameOf(path).c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
  if (!file.valid()) return FilesError("read", full, errno);
  return base::ReadAll(file.get(), full, bytes_max, FilesError);
}

std::vector<std::string> FileTree::Names() const {
  std::vector<std::string> names;
  std::error_code error;
  for (std::filesystem::directory_iterator entry(directory_, error), end; !error && entry != end;
       entry.increment(error)) {
    names.push_back(entry->path().filename());
  }
  return names;
}

std::vector<std::string> FileTree::PathsBelow(std::string_view directory) const {
  const std::string start = FullPath(directory);
  std::vector<std::string> paths;
  std::error_code error;
  for (std::filesystem::recursive_directory_iterator entry(start, error), end;
       !error && entry != end; entry.increment(error)) {
    const bool is_directory = std::filesystem::is_directory(entry->symlink_status(error));
    paths.push_back(entry->path().native().substr(start.size()) + (is_directory ? "/" : ""));
  }
  std::ranges::sort(paths);
  return paths;
}

absl::Status FileTree::Create(const std::string& name, std::string_view bytes,
                              const key_files::FileAccess& access, bool syncs) const {
  static const bool kCanLink = ::access(kOwnDescriptors, F_OK) == 0;
  constexpr int kFlags = O_WRONLY | O_CLOEXEC;
  constexpr mode_t kPrivate = S_IRUSR | S_IWUSR;
  base::OwnedFd file(kCanLink ? openat(fd(), ".", kFlags | O_TMPFILE, kPrivate) : -1);
  const bool is_unnamed = file.valid();
  if (!is_unnamed)
    file = base::OwnedFd(openat(fd(), name.c_str(), kFlags | O_CREAT | O_EXCL, kPrivate));
  if (!file.valid()) return FilesError("write to", directory_, errno);
  // The messages name the directory, so that a failure that lasts is logged only once.
  absl::Status status = base::WriteAll(file.get(), directory_, bytes, FilesError);
  if (status.ok()) status = key_files::SetFileAccess(file.get(), directory_, access);
  if (!status.ok()) return status;
  if (is_unnamed && linkat(AT_FDCWD, fmt::format("{}/{}", kOwnDescriptors, file.get()).c_str(),
                           fd(), name.c_str(), AT_SYMLINK_FOLLOW) != 0) {
    return FilesError("write to", directory_, errno);
  }
  return syncs ? base::SyncFile(file.get(), directory_, FilesError) : absl::OkStatus();
}

absl::Status FileTree::CreateSubdirectory(const std::string& name,
                                          const key_files::FileAccess& access) {
  if (mkdirat(fd(), name.c_str(), S_IRWXU) != 0) return FilesError("write to", directory_, errno);
  return SetDirectoryAccess(name + "/", access);
}

absl::Status FileTree::SetDirectoryAccess(std::string_view directory,
                                          const key_files::FileAccess& access) {
  const std::string full = FullPath(directory);
  const int inner = Enter(directory);
  if (inner < 0) return FilesError("open", full, errno);
  return key_files::SetFileAccess(inner, full, key_files::DirectoryAccessFor(access));
}

absl::Status FileTree::Rename(const std::string& name, std::string_view path) {
  const std::string full = FullPath(path);
  const int parent = Enter(ParentOfPath(path));
  if (parent < 0 || renameat(fd(), name.c_str(), parent, LastNameOf(path).c_str()) != 0)
    return FilesError("create", full, errno);
  if (path.ends_with('/')) entered_path_.clear();  // It may mean another directory now.
  return absl::OkStatus();
}

absl::Status FileTree::Remove(std::string_view path) {
  const std::string full = FullPath(path);
  const int parent = Enter(ParentOfPath(path));
  const int flags = path.ends_with('/') ? AT_REMOVEDIR : 0;
  const bool is_removed = parent >= 0 && unlinkat(parent, LastNameOf(path).c_str(), flags) == 0;
  if (is_removed || MeansAbsent(errno) || errno == EISDIR) return absl::OkStatus();
  return FilesError("remove", full, errno);
}

void FileTree::RemoveAll(std::string_view name) const {
  std::error_code ignored;
  std::filesystem::remove_all(FullPath(name), ignored);
}

absl::Status FileTree::Sync(std::string_view directory) {
  const std::string full = FullPath(directory);
  const int inner = Enter(directory);
  return inner < 0 ? FilesError("sync", full, errno) : base::SyncFile(inner, full, FilesError);
}

absl::Status FileTree::SyncEverything() const {
  return syncfs(fd()) == 0 ? absl::OkStatus() : FilesError("sync", directory_, errno);
}

}  // namespace holdfast::agent
