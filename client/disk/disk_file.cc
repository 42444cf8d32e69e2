#include "client/disk/disk_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>

#include <fmt/format.h>

#include "base/rng.h"

namespace holdfast::internal {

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
  Fd fd = Fd::Open(path, flags, 0600);
  if (!fd.valid()) return DiskError("open", path, errno);
  return fd;
}

base::AtomicFileOptions LibraryFileOptions() { return {.own = base::OwnDescriptor<Fd>}; }

std::string UniqueName(std::string_view start) {
  return fmt::format("{}-{:016x}", start, base::RandomSeed());
}

}  // namespace holdfast::internal
