#include "base/atomic_file.h"

#include <sys/file.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"

namespace holdfast::base {
namespace {

// The disk works while more is written, so the final sync is short, and delays no member's log.
constexpr uint64_t kWriteBackBytes = uint64_t{4} << 20;

absl::Status RunFileStep(const AtomicFileOptions& options, std::string_view step,
                         const std::string& path) {
  const int error = options.before_step ? options.before_step(step) : 0;
  return error == 0 ? absl::OkStatus() : options.to_status(step, path, error);
}

bool FileHasName(int fd, int directory, const std::string& name) {
  struct stat opened = {};
  struct stat named = {};
  return fstat(fd, &opened) == 0 &&
         fstatat(directory, name.c_str(), &named, AT_SYMLINK_NOFOLLOW) == 0 &&
         opened.st_dev == named.st_dev && opened.st_ino == named.st_ino;
}

// Returns false if another process has the lock, or has had it and replaced the file. Some file
// systems have no locks.
bool LockFileName(int fd, int directory, const std::string& name) {
  return (flock(fd, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK) &&
         FileHasName(fd, directory, name);
}

absl::Status FileIsBusy(const std::string& temporary) {
  return absl::FailedPreconditionError(
      ToAbsl(fmt::format("another process is writing {}: wait until it has finished", temporary)));
}

absl::Status FileWasTakenOver(const std::string& temporary) {
  return absl::AbortedError(ToAbsl(temporary + " was replaced or removed by another process"));
}

absl::Status RemoveLeftoverFile(const std::string& name, const AtomicFileOptions& options) {
  OwnedFd old;
  if (options.is_exclusive) {
    // NFS grants an exclusive lock only on a descriptor that is open for writing.
    old = OwnedFd(
        openat(options.directory, name.c_str(), O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
    if (!old.valid() && errno == ENOENT) return absl::OkStatus();
    if (old.valid() && !LockFileName(old.get(), options.directory, name)) return FileIsBusy(name);
  }
  if (unlinkat(options.directory, name.c_str(), 0) == 0 || errno == ENOENT) return absl::OkStatus();
  return options.to_status("create", name, errno);
}

}  // namespace

AtomicFile::AtomicFile(std::string temporary, int fd, AtomicFileOptions options)
    : temporary_(std::move(temporary)),
      options_(std::move(options)),
      fd_(fd),
      owner_(options_.own(fd)) {}

absl::StatusOr<AtomicFile> AtomicFile::Create(std::string temporary, AtomicFileOptions options) {
  absl::Status status = RunFileStep(options, "create", temporary);
  if (status.ok()) status = RemoveLeftoverFile(temporary, options);
  if (!status.ok()) return status;
  const int fd = openat(options.directory, temporary.c_str(),
                        O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, options.mode);
  if (fd < 0)
    return errno == EEXIST ? FileIsBusy(temporary) : options.to_status("create", temporary, errno);
  if (options.is_exclusive && !LockFileName(fd, options.directory, temporary)) {
    close(fd);
    return FileIsBusy(temporary);
  }
  return AtomicFile(std::move(temporary), fd, std::move(options));
}

absl::Status AtomicFile::Replace(const std::string& path, std::string temporary,
                                 std::string_view bytes, AtomicFileOptions options) {
  absl::StatusOr<AtomicFile> file = Create(std::move(temporary), std::move(options));
  const absl::Status status = file.ok() ? file->Append(bytes) : file.status();
  return status.ok() ? file->Commit(path) : status;
}

AtomicFile::~AtomicFile() {
  if (owner_ != nullptr && FileHasName(fd_, options_.directory, temporary_))
    unlinkat(options_.directory, temporary_.c_str(), 0);
}

absl::Status AtomicFile::Append(std::string_view bytes) {
  is_synced_ = false;
  absl::Status status = RunFileStep(options_, "write", temporary_);
  if (status.ok()) status = WriteAll(fd_, temporary_, bytes, options_.to_status);
  if (!status.ok() || !options_.is_durable) return status;
  const auto from = static_cast<off_t>(bytes_ / kWriteBackBytes * kWriteBackBytes);
  bytes_ += bytes.size();
  const auto to = static_cast<off_t>(bytes_ / kWriteBackBytes * kWriteBackBytes);
  if (from < to) sync_file_range(fd_, from, to - from, SYNC_FILE_RANGE_WRITE);
  return absl::OkStatus();
}

absl::Status AtomicFile::Sync() {
  if (!options_.is_durable) return absl::OkStatus();
  absl::Status status = RunFileStep(options_, "sync", temporary_);
  if (status.ok()) status = SyncFile(fd_, temporary_, options_.to_status);
  is_synced_ = status.ok();
  return status;
}

absl::Status AtomicFile::Commit(const std::string& path) {
  absl::Status status = is_synced_ ? absl::OkStatus() : Sync();
  if (status.ok()) status = RunFileStep(options_, "rename", temporary_);
  if (!status.ok()) return status;
  const int directory = options_.directory;
  if (!FileHasName(fd_, directory, temporary_)) return FileWasTakenOver(temporary_);
  if (renameat(directory, temporary_.c_str(), directory, path.c_str()) != 0) {
    return errno == ENOENT ? FileWasTakenOver(temporary_)
                           : options_.to_status("rename", temporary_, errno);
  }
  return options_.is_durable ? SyncDirectoryOf(path) : absl::OkStatus();
}

absl::Status AtomicFile::SyncDirectoryOf(const std::string& path) const {
  const std::string name = DirectoryOf(path);
  if (absl::Status status = RunFileStep(options_, "sync directory", name); !status.ok())
    return status;
  const int fd = openat(options_.directory, name.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (fd < 0) return options_.to_status("open the directory", name, errno);
  const std::shared_ptr<void> owner = options_.own(fd);
  return fsync(fd) == 0 ? absl::OkStatus() : options_.to_status("sync the directory", name, errno);
}

}  // namespace holdfast::base
