#include "client/config/named_file.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <cerrno>

#include <fmt/format.h>

#include "base/file.h"
#include "client/process/descriptor.h"

namespace holdfast::internal {

absl::StatusOr<std::string> ReadNamedFile(const std::string& path, size_t max,
                                          std::string_view wanted) {
  struct stat info {};
  if (stat(path.c_str(), &info) == 0 && !S_ISREG(info.st_mode)) {
    return absl::InvalidArgumentError(
        "it is a directory, a pipe or a device; name a regular file, which can be read repeatedly");
  }
  if (static_cast<size_t>(info.st_size) > max) {
    return absl::InvalidArgumentError(
        fmt::format("it is larger than {} MiB; name {}", max >> 20, wanted));
  }
  const Fd file = Fd::Open(path, O_RDONLY | O_NONBLOCK, 0);
  if (!file.valid()) {
    absl::Status status = base::DiskError("open", path, errno);
    if (absl::IsNotFound(status)) return absl::NotFoundError("there is no such file");
    if (!absl::IsPermissionDenied(status)) return status;
    return absl::PermissionDeniedError("this user may not read it; check its owner and mode");
  }
  absl::StatusOr<std::string> bytes = base::ReadAll(file.get(), path, max, base::DiskError);
  if (bytes.ok() && bytes->empty()) return absl::InvalidArgumentError("it is empty");
  return bytes;
}

}  // namespace holdfast::internal
