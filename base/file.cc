#include "base/file.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>

#include <fmt/format.h>

#include "base/atomic_file.h"
#include "base/strings.h"

namespace holdfast::base {

OwnedFd::~OwnedFd() {
  if (valid()) close(fd_);
}

OwnedFd& OwnedFd::operator=(OwnedFd&& other) noexcept {
  const OwnedFd previous(std::exchange(fd_, other.Release()));
  return *this;
}

absl::Status DiskError(std::string_view action, const std::string& path, int error) {
  absl::StatusCode code = absl::StatusCode::kInternal;
  std::string_view hint = "check the kernel log for disk errors";
  switch (error) {
    case ENOSPC:
    case EDQUOT:
    case EFBIG:
      code = absl::StatusCode::kResourceExhausted;
      hint = "free some space on that disk, or raise the quota or file size limit";
      break;
    case EACCES:
    case EPERM:
    case EROFS:
      code = absl::StatusCode::kPermissionDenied;
      hint = "give this process's user access to the directory, or choose another directory";
      break;
    case ENOENT:
    case ENOTDIR:
      code = absl::StatusCode::kNotFound;
      hint = "check the path";
      break;
    case EMFILE:
    case ENFILE:
      hint = "raise the limit of open files";
      break;
    default:
      break;
  }
  return absl::Status(
      code, ToAbsl(fmt::format("cannot {} {}: {}; {}", action, path, std::strerror(error), hint)));
}

std::string DirectoryOf(const std::string& path) {
  const size_t slash = path.rfind('/');
  if (slash == std::string::npos) return ".";
  return slash == 0 ? "/" : path.substr(0, slash);
}

absl::StatusOr<std::string> ReadAll(int fd, const std::string& path, size_t bytes_max,
                                    FileErrorMapper to_status) {
  std::string bytes;
  char piece[16 << 10];
  for (;;) {
    const ssize_t n = read(fd, piece, sizeof(piece));
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return to_status("read", path, errno);
    if (n == 0) return bytes;
    bytes.append(piece, static_cast<size_t>(n));
    if (bytes.size() > bytes_max) {
      return absl::InvalidArgumentError(fmt::format("{} is larger than {} bytes", path, bytes_max));
    }
  }
}

absl::Status WriteAll(int fd, const std::string& path, std::string_view bytes,
                      FileErrorMapper to_status) {
  while (!bytes.empty()) {
    const ssize_t n = write(fd, bytes.data(), bytes.size());
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return to_status("write", path, errno);
    bytes.remove_prefix(static_cast<size_t>(n));
  }
  return absl::OkStatus();
}

absl::Status SyncFile(int fd, const std::string& path, FileErrorMapper to_status) {
  return fsync(fd) == 0 ? absl::OkStatus() : to_status("sync", path, errno);
}

absl::Status SyncDirectory(const std::string& path, FileErrorMapper to_status) {
  const OwnedFd dir(open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!dir.valid()) return to_status("open the directory", path, errno);
  return fsync(dir.get()) == 0 ? absl::OkStatus() : to_status("sync the directory", path, errno);
}

absl::Status WriteSynced(const std::string& path, std::string_view bytes,
                         FileErrorMapper to_status) {
  const OwnedFd file(open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600));
  if (!file.valid()) return to_status("create", path, errno);
  if (absl::Status status = WriteAll(file.get(), path, bytes, to_status); !status.ok()) {
    return status;
  }
  return SyncFile(file.get(), path, to_status);
}

absl::Status RenameDurably(const std::string& from, const std::string& to,
                           FileErrorMapper to_status) {
  if (rename(from.c_str(), to.c_str()) != 0) return to_status("rename", from, errno);
  return SyncDirectory(DirectoryOf(to), to_status);
}

absl::Status ReplaceDurably(const std::string& path, const std::string& temporary,
                            std::string_view bytes, FileErrorMapper to_status) {
  return AtomicFile::Replace(path, temporary, bytes, {.to_status = to_status});
}

}  // namespace holdfast::base
