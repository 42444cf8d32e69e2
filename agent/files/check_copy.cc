#include "agent/files/check_copy.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <system_error>

#include <fmt/format.h>

#include "agent/config/files_config.h"
#include "agent/files/file_tree.h"

namespace holdfast::agent {
namespace {

constexpr std::string_view kCheckCopyNameStart = "holdfast-check-";

base::OwnedFd OpenRealDirectory(const std::string& path) {
  return base::OwnedFd(open(path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
}

}  // namespace

absl::StatusOr<std::unique_ptr<CheckCopy>> CheckCopy::Write(
    std::string_view prefix, const std::vector<key_files::KeyFile>& files,
    const key_files::FileAccess& access) {
  const std::string parent = DirectoryForChecks();
  std::string holder = fmt::format("{}/{}XXXXXX", parent, kCheckCopyNameStart);
  if (mkdtemp(holder.data()) == nullptr)
    return FilesError("copy the files for the check to", parent, errno);
  std::unique_ptr<CheckCopy> copy(new CheckCopy(holder, OpenRealDirectory(holder)));
  const std::string directory = copy->directory();
  if (flock(copy->lock_.get(), LOCK_EX | LOCK_NB) != 0 || mkdir(directory.c_str(), S_IRWXU) != 0)
    return FilesError("copy the files for the check to", parent, errno);
  const mode_t mode = key_files::DirectoryAccessFor(access).mode & ~mode_t{S_IRWXO};
  absl::Status status = key_files::WriteKeyFiles(directory, prefix, files, access);
  if (status.ok()) {
    status = key_files::SetFileAccess(OpenRealDirectory(directory).get(), directory,
                                      {mode, access.owner, access.group});
  }
  if (status.ok())
    status = key_files::SetFileAccess(copy->lock_.get(), holder, {S_IRWXU | S_IXGRP | S_IXOTH});
  if (!status.ok()) return status;
  return copy;
}

void CheckCopy::RemoveAbandoned() {
  const absl::StatusOr<FileTree> parent = FileTree::Open(DirectoryForChecks());
  if (!parent.ok()) return;
  for (const std::string& name : parent->Names()) {
    if (!name.starts_with(kCheckCopyNameStart)) continue;
    const base::OwnedFd holder = OpenRealDirectory(parent->FullPath(name));
    struct stat info = {};
    if (fstat(holder.get(), &info) == 0 && info.st_uid == geteuid() &&
        flock(holder.get(), LOCK_EX | LOCK_NB) == 0) {
      parent->RemoveAll(name);
    }
  }
}

CheckCopy::~CheckCopy() {
  std::error_code ignored;
  std::filesystem::remove_all(holder_, ignored);
}

}  // namespace holdfast::agent
