#include "protocol/key_files.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <set>

#include <fmt/format.h>

#include "base/file.h"
#include "base/user_text.h"

namespace holdfast::key_files {
namespace {

absl::Status InvalidKeyFileError(std::string_view key, std::string_view why) {
  return absl::InvalidArgumentError(
      fmt::format("the key '{}' cannot be a file, because {}", base::EscapeForMessage(key), why));
}

// Calls `visit` with each directory that leads to the path, the outermost first.
template <class Visit>
absl::Status ForEachParent(std::string_view path, Visit visit) {
  for (size_t end = path.find('/'); end != std::string_view::npos; end = path.find('/', end + 1)) {
    if (absl::Status status = visit(path.substr(0, end)); !status.ok()) return status;
  }
  return absl::OkStatus();
}

// chown leaves an owner or a group of -1 as it is.
constexpr auto kSameOwner = static_cast<uid_t>(-1);
constexpr auto kSameGroup = static_cast<gid_t>(-1);

}  // namespace

absl::Status SetFileAccess(int fd, const std::string& path, const FileAccess& access) {
  struct stat info = {};
  // Set the mode first, because only its owner or root may change the mode of a file.
  if (fd < 0 || fstat(fd, &info) != 0 ||
      ((info.st_mode & ACCESSPERMS) != access.mode && fchmod(fd, access.mode) != 0))
    return base::DiskError("set the mode of", base::EscapeForMessage(path, path.size()), errno);
  if ((!access.owner.has_value() && !access.group.has_value()) ||
      fchown(fd, access.owner.value_or(kSameOwner), access.group.value_or(kSameGroup)) == 0)
    return absl::OkStatus();
  if (errno != EPERM)
    return base::DiskError("set the owner of", base::EscapeForMessage(path, path.size()), errno);
  return absl::PermissionDeniedError(
      "cannot set the owner or group of the files: another owner needs root, and a group needs "
      "membership in it (under systemd, SupplementaryGroups= and a restart)");
}

absl::StatusOr<std::string_view> PathOfKey(std::string_view prefix, std::string_view key) {
  // The whole key if there is no slash.
  const std::string_view path = key.substr(prefix.rfind('/') + 1);
  if (path.size() > kFilePathBytesMax) {
    return InvalidKeyFileError(key,
                               fmt::format("its path is longer than {} bytes", kFilePathBytesMax));
  }
  if (path.find('\0') != std::string_view::npos)
    return InvalidKeyFileError(key, "it has a zero byte");
  for (size_t begin = 0; begin <= path.size();) {
    const size_t end = std::min(path.find('/', begin), path.size());
    const std::string_view name = path.substr(begin, end - begin);
    if (name.empty()) return InvalidKeyFileError(key, "a name in its path is empty");
    if (name == "." || name == "..")
      return InvalidKeyFileError(key, fmt::format("its path has '{}'", name));
    if (name.size() > kFileNameBytesMax) {
      return InvalidKeyFileError(
          key, fmt::format("a name in it is longer than {} bytes", kFileNameBytesMax));
    }
    begin = end + 1;
  }
  return path;
}

absl::Status CheckKeyFiles(std::string_view prefix, const std::vector<KeyFile>& files) {
  for (auto file = files.begin(); file != files.end(); ++file) {
    if (const auto path = PathOfKey(prefix, file->key); !path.ok()) return path.status();
    const std::string directory = fmt::format("{}/", file->key);
    const auto below = std::ranges::lower_bound(file, files.end(), directory, {}, &KeyFile::key);
    if (below != files.end() && below->key.starts_with(directory)) {
      return InvalidKeyFileError(file->key, fmt::format("'{}' needs it to be a directory",
                                                        base::EscapeForMessage(below->key)));
    }
  }
  return absl::OkStatus();
}

FileAccess DirectoryAccessFor(const FileAccess& access) {
  const bool is_for_another_user = access.owner.value_or(geteuid()) != geteuid();
  const mode_t readers = (is_for_another_user ? ACCESSPERMS : access.mode) & (S_IRGRP | S_IROTH);
  return {.mode = S_IRWXU | readers | (readers >> 2), .group = access.group};
}

absl::Status WriteKeyFiles(const std::string& directory, std::string_view prefix,
                           const std::vector<KeyFile>& files, const FileAccess& access) {
  if (absl::Status status = CheckKeyFiles(prefix, files); !status.ok()) return status;
  const base::OwnedFd root(open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!root.valid()) return base::DiskError("open", directory, errno);
  const auto failed = [&directory](std::string_view action, std::string_view path) {
    const int error = errno;
    return base::DiskError(action, fmt::format("{}/{}", directory, base::EscapeForMessage(path)),
                           error);
  };
  std::set<std::string_view> made;
  const auto make = [&](std::string_view parent) {
    if (!made.insert(parent).second) return absl::OkStatus();
    if (mkdirat(root.get(), std::string(parent).c_str(), S_IRWXU) != 0)
      return failed("create", parent);
    return absl::OkStatus();
  };
  for (const KeyFile& file : files) {
    const std::string name(*PathOfKey(prefix, file.key));
    absl::Status status = ForEachParent(*PathOfKey(prefix, file.key), make);
    if (!status.ok()) return status;
    const base::OwnedFd fd(openat(root.get(), name.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                                  S_IRUSR | S_IWUSR));
    if (!fd.valid()) return failed("create", name);
    const std::string path = fmt::format("{}/{}", directory, name);
    status = SetFileAccess(fd.get(), path, access);
    if (status.ok()) status = base::WriteAll(fd.get(), path, file.value, base::DiskError);
    if (!status.ok()) return status;
  }
  // This comes last, because the directories' setgid bit has to pass the group on first.
  for (const std::string_view parent : made) {
    const std::string path = fmt::format("{}/{}", directory, parent);
    const base::OwnedFd fd(open(path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
    if (absl::Status status = SetFileAccess(fd.get(), path, DirectoryAccessFor(access));
        !status.ok())
      return status;
  }
  return absl::OkStatus();
}

}  // namespace holdfast::key_files
