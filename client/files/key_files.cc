#include "client/files/key_files.h"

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

absl::Status NoFile(std::string_view key, std::string_view why) {
  return absl::InvalidArgumentError(
      fmt::format("the key '{}' cannot be a file, because {}", base::Legible(key), why));
}

// Calls `visit` with each directory that leads to the path, the outermost first.
template <class Visit>
absl::Status ForEachParent(std::string_view path, Visit visit) {
  for (size_t end = path.find('/'); end != std::string_view::npos; end = path.find('/', end + 1)) {
    if (absl::Status status = visit(path.substr(0, end)); !status.ok()) return status;
  }
  return absl::OkStatus();
}

bool HaveSameOwners(const std::string& path, const base::OwnedFd& directory) {
  struct stat one = {};
  struct stat other = {};
  return lstat(path.c_str(), &one) == 0 && fstat(directory.get(), &other) == 0 &&
         one.st_uid == other.st_uid && one.st_gid == other.st_gid;
}

}  // namespace

absl::StatusOr<std::string_view> PathOfKey(std::string_view prefix, std::string_view key) {
  const std::string_view path = key.substr(prefix.rfind('/') + 1);  // All of it without a /.
  if (path.size() > kFilePathBytesMax) {
    return NoFile(key, fmt::format("its path is longer than {} bytes", kFilePathBytesMax));
  }
  if (path.find('\0') != std::string_view::npos) return NoFile(key, "it has a zero byte");
  for (size_t begin = 0; begin <= path.size();) {
    const size_t end = std::min(path.find('/', begin), path.size());
    const std::string_view name = path.substr(begin, end - begin);
    if (name.empty()) return NoFile(key, "a name in its path is empty");
    if (name == "." || name == "..") return NoFile(key, fmt::format("its path has '{}'", name));
    if (name.size() > kFileNameBytesMax) {
      return NoFile(key, fmt::format("a name in it is longer than {} bytes", kFileNameBytesMax));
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
      return NoFile(file->key,
                    fmt::format("'{}' needs it to be a directory", base::Legible(below->key)));
    }
  }
  return absl::OkStatus();
}

mode_t DirectoryModeFor(mode_t mode) {
  const mode_t readers = mode & (S_IRGRP | S_IROTH);
  return S_IRWXU | readers | (readers >> 2);
}

bool FileHasValue(const std::string& path, std::string_view value, mode_t mode) {
  const base::OwnedFd fd(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK));
  struct stat info = {};
  if (fstat(fd.get(), &info) != 0 || info.st_mode != (S_IFREG | mode)) return false;
  const auto content = base::ReadAll(fd.get(), path, value.size(), base::DiskError);
  return content.ok() && *content == value;
}

absl::Status WriteKeyFiles(const std::string& directory, std::string_view prefix,
                           const std::vector<KeyFile>& files, mode_t mode,
                           const std::string& earlier) {
  if (absl::Status status = CheckKeyFiles(prefix, files); !status.ok()) return status;
  const base::OwnedFd root(open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!root.valid()) return base::DiskError("open", directory, errno);
  const auto failed = [&directory](std::string_view action, std::string_view path) {
    const int error = errno;
    return base::DiskError(action, fmt::format("{}/{}", directory, base::Legible(path)), error);
  };
  const mode_t directory_mode = DirectoryModeFor(mode);
  std::set<std::string_view> made;
  const auto make = [&](std::string_view parent) {
    if (!made.insert(parent).second) return absl::OkStatus();
    const std::string name(parent);
    // The umask must not decide who can read them.
    const bool ok = mkdirat(root.get(), name.c_str(), S_IRWXU) == 0 &&
                    fchmodat(root.get(), name.c_str(), directory_mode, 0) == 0;
    return ok ? absl::OkStatus() : failed("create", parent);
  };
  for (const KeyFile& file : files) {
    const std::string_view path = *PathOfKey(prefix, file.key);
    if (absl::Status status = ForEachParent(path, make); !status.ok()) return status;
    const std::string name(path);
    const std::string same = fmt::format("{}/{}", earlier, name);
    if (!earlier.empty() && HaveSameOwners(same, root) && FileHasValue(same, file.value, mode) &&
        linkat(AT_FDCWD, same.c_str(), root.get(), name.c_str(), 0) == 0) {
      continue;
    }
    const base::OwnedFd fd(openat(root.get(), name.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                                  S_IRUSR | S_IWUSR));
    if (!fd.valid() || fchmod(fd.get(), mode) != 0) return failed("create", path);
    absl::Status written = base::WriteAll(fd.get(), fmt::format("{}/{}", directory, name),
                                          file.value, base::DiskError);
    if (!written.ok()) return written;
  }
  return absl::OkStatus();
}

}  // namespace holdfast::key_files
