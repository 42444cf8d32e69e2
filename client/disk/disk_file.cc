#include "client/disk/disk_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <utility>

namespace holdfast::internal {
namespace {

constexpr size_t kBufferBytes = size_t{256} << 10;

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
  Fd fd = Fd::Open(path, flags, 0600);
  if (!fd.valid()) return DiskError("open", path, errno);
  return fd;
}

PartFile::PartFile(std::string part, Fd fd, DiskStep step)
    : part_(std::move(part)), fd_(std::move(fd)), step_(std::move(step)) {}

absl::StatusOr<std::unique_ptr<PartFile>> PartFile::Create(std::string part, DiskStep step) {
  if (step) {
    if (const int error = step("create"); error != 0) return DiskError("create", part, error);
  }
  auto fd = OpenFile(part, O_RDWR | O_CREAT | O_TRUNC | O_NOFOLLOW);
  if (!fd.ok()) return fd.status();
  return std::unique_ptr<PartFile>(new PartFile(std::move(part), *std::move(fd), std::move(step)));
}

PartFile::~PartFile() {
  if (!committed_) unlink(part_.c_str());
}

absl::Status PartFile::Append(std::string_view bytes) {
  buffer_ += bytes;
  bytes_ += bytes.size();
  return buffer_.size() >= kBufferBytes ? Flush() : absl::OkStatus();
}

absl::Status PartFile::Flush() {
  if (buffer_.empty()) return absl::OkStatus();
  if (const int error = Step("write"); error != 0) return DiskError("write", part_, error);
  absl::Status status = base::WriteAll(fd_.get(), part_, buffer_, DiskError);
  if (status.ok()) buffer_.clear();
  return status;
}

absl::Status PartFile::Sync() {
  if (absl::Status status = Flush(); !status.ok()) return status;
  if (const int error = Step("sync"); error != 0) return DiskError("sync", part_, error);
  // After a failed fsync the kernel may have dropped the pages: the file is thrown away, never
  // synced again.
  return base::SyncFile(fd_.get(), part_, DiskError);
}

absl::Status PartFile::Commit(const std::string& path) {
  if (const int error = Step("rename"); error != 0) return DiskError("rename", part_, error);
  if (rename(part_.c_str(), path.c_str()) != 0) return DiskError("rename", part_, errno);
  committed_ = true;
  if (const int error = Step("sync directory"); error != 0) return DiskError("sync", path, error);
  return SyncDirectory(base::DirectoryOf(path));
}

}  // namespace holdfast::internal
