#include "client/process/disk_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <optional>
#include <tuple>

#include <fmt/format.h>

#include "base/rng.h"

namespace holdfast::internal {
namespace {

// Returns the status of the lock file of the prefix that `path` belongs to, if GiveToService
// applies.
std::optional<struct stat> LockFileOfService(const std::string& path) {
  if (geteuid() != 0) return std::nullopt;
  const std::string stem = path.substr(0, path.find('.', path.rfind('/') + 1));
  struct stat dir = {};
  struct stat lock = {};
  if (stat(base::DirectoryOf(path).c_str(), &dir) != 0 || dir.st_uid == 0 ||
      lstat((stem + ".lock").c_str(), &lock) != 0 || lock.st_uid != dir.st_uid) {
    return std::nullopt;
  }
  return lock;
}

}  // namespace

absl::Status MakeDirectories(const std::string& path) {
  for (size_t end = path.find('/', 1);; end = path.find('/', end + 1)) {
    const std::string part = path.substr(0, end);
    // One that is there may be on a disk that cannot be written: that is no error here.
    struct stat there;
    if (stat(part.c_str(), &there) != 0) {
      if (mkdir(part.c_str(), 0700) != 0 && errno != EEXIST) {
        return DiskError("create directory", part, errno);
      }
    } else if (!S_ISDIR(there.st_mode)) {
      return DiskError("create directory", part, ENOTDIR);
    }
    if (end == std::string::npos) return absl::OkStatus();
  }
}

absl::Status SyncDirectory(const std::string& path) {
  const Fd dir(open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!dir.valid()) return DiskError("open", path, errno);
  return base::SyncFile(dir.get(), path, DiskError);
}

absl::StatusOr<Fd> OpenFile(const std::string& path, int flags) {
  // Only a new file may change its owner, because an existing name could lead anywhere.
  if ((flags & O_CREAT) != 0 && LockFileOfService(path).has_value()) {
    if (Fd created = Fd::Open(path, flags | O_EXCL, 0600); created.valid()) {
      GiveToService(created.get(), path);
      return created;
    }
  }
  Fd fd = Fd::Open(path, flags, 0600);
  if (!fd.valid()) return DiskError("open", path, errno);
  return fd;
}

// If this fails, the service replaces the file once it reaches the cluster.
void GiveToService(int fd, const std::string& path) {
  if (const std::optional<struct stat> lock = LockFileOfService(path))
    std::ignore = fchown(fd, lock->st_uid, lock->st_gid);
}

base::AtomicFileOptions LibraryFileOptions() { return {.own = base::OwnDescriptor<Fd>}; }

std::string UniqueName(std::string_view start) {
  return fmt::format("{}-{:016x}", start, base::RandomSeed());
}

}  // namespace holdfast::internal
