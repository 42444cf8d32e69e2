#include "server/auth/audit_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <fstream>
#include <system_error>

#include "base/log_queue.h"
#include "base/user_text.h"

namespace holdfast::server {

absl::Status AuditFile::ErrnoError(std::string_view verb) const {
  const bool full = errno == ENOSPC || errno == EDQUOT;
  const std::string cause = std::generic_category().message(errno);
  return {full ? absl::StatusCode::kResourceExhausted : absl::StatusCode::kFailedPrecondition,
          fmt::format("cannot {} --audit-log={}: {}", verb, base::EscapeForMessage(path_), cause)};
}

void AuditFile::Close() {
  if (fd_ >= 0) close(fd_);
  fd_ = -1;
}

absl::Status AuditFile::EnsureOpen() {
  if (path_ == kStandardError) return absl::OkStatus();
  struct stat at_path = {};
  struct stat opened = {};
  if (stat(path_.c_str(), &at_path) == 0 && fstat(fd_, &opened) == 0 &&
      at_path.st_dev == opened.st_dev && at_path.st_ino == opened.st_ino) {
    return absl::OkStatus();
  }
  Close();
  // With O_NONBLOCK, a pipe whose reader stalls fails a write as a full disk would.
  fd_ =
      open(path_.c_str(), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NONBLOCK | O_NOCTTY, 0600);
  if (fd_ < 0) return ErrnoError("open");
  char last = '\n';
  if (S_ISREG(at_path.st_mode)) std::ifstream(path_).seekg(-1, std::ios::end).get(last);
  ends_mid_line_ = last != '\n';
  return absl::OkStatus();
}

absl::Status AuditFile::Append(std::string_view line) {
  if (path_ == kStandardError) {
    errno = base::WriteLogAndWait(line);
    return errno == 0 ? absl::OkStatus() : ErrnoError("write");
  }
  if (ends_mid_line_ && write(fd_, "\n", 1) != 1) return ErrnoError("write");
  ends_mid_line_ = false;
  for (size_t done = 0; done < line.size();) {
    const ssize_t wrote = write(fd_, &line[done], line.size() - done);
    if (wrote < 0 && errno == EINTR) continue;
    if (wrote <= 0) {
      absl::Status failure = ErrnoError("write");
      // Removes the partial line.
      ends_mid_line_ =
          done > 0 && ftruncate(fd_, lseek(fd_, 0, SEEK_END) - static_cast<off_t>(done)) != 0;
      return failure;
    }
    done += static_cast<size_t>(wrote);
  }
  return absl::OkStatus();
}

absl::Status AuditFile::Sync() {
  if (path_ == kStandardError) {
    errno = base::WriteLogAndWait("");
    return errno == 0 ? absl::OkStatus() : ErrnoError("sync");
  }
  // EINVAL means that the file is a pipe, a socket or a terminal, which cannot be synced.
  return fdatasync(fd_) == 0 || errno == EINVAL ? absl::OkStatus() : ErrnoError("sync");
}

}  // namespace holdfast::server
