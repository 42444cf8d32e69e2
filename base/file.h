// File helpers: an owning file descriptor, complete reads and writes, and durable replacement of a
// file.
//
// All functions are thread-safe, but only one thread at a time may use an OwnedFd.
//
// Each program has its own status codes and hints for file errors, so the caller passes a
// FileErrorMapper. A failed fsync is never retried: the kernel may have dropped the pages, and a
// second call would succeed without them.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <utility>

#include "absl/status/status.h"
#include "absl/status/statusor.h"

namespace holdfast::base {

// Closes its descriptor when it is destroyed or assigned to. A child of fork() inherits the
// descriptor, so the client library uses client/process/descriptor.h instead.
class OwnedFd {
 public:
  explicit OwnedFd(int fd = -1) : fd_(fd) {}
  ~OwnedFd();
  OwnedFd(OwnedFd&& other) noexcept : fd_(other.Release()) {}
  OwnedFd& operator=(OwnedFd&& other) noexcept;

  int get() const { return fd_; }
  bool valid() const { return fd_ >= 0; }
  int Release() { return std::exchange(fd_, -1); }

 private:
  int fd_;
};

// Makes the status for a system call that failed with the errno `error`. `action` completes the
// phrase "cannot ACTION PATH". The result must not be OK.
using FileErrorMapper = absl::Status (*)(std::string_view action, const std::string& path,
                                         int error);

// The FileErrorMapper of the client library. It adds a hint to the message, and returns:
//   - ResourceExhausted if the disk or a quota is full;
//   - PermissionDenied if permission is missing or the disk is read-only;
//   - NotFound if there is no such file;
//   - Internal for anything else.
absl::Status DiskError(std::string_view action, const std::string& path, int error);

// Returns the directory that contains `path`, which is "." for a bare name.
std::string DirectoryOf(const std::string& path);

// These three use `path` only in error messages. ReadAll returns InvalidArgument if the file is
// larger than `bytes_max`.
absl::StatusOr<std::string> ReadAll(int fd, const std::string& path, size_t bytes_max,
                                    FileErrorMapper to_status);
absl::Status WriteAll(int fd, const std::string& path, std::string_view bytes,
                      FileErrorMapper to_status);
absl::Status SyncFile(int fd, const std::string& path, FileErrorMapper to_status);

// A directory's entries survive a power cut only once the directory itself is synced.
absl::Status SyncDirectory(const std::string& path, FileErrorMapper to_status);

// Creates `path` with mode 0600 or truncates it, writes `bytes` and syncs the file.
absl::Status WriteSynced(const std::string& path, std::string_view bytes,
                         FileErrorMapper to_status);

// Renames `from` and syncs the directory of `to`.
absl::Status RenameDurably(const std::string& from, const std::string& to,
                           FileErrorMapper to_status);

// After a crash or an error, `path` has either its old content or all of `bytes`. `temporary` is
// in the same directory. It is overwritten if it exists, and may be left behind by an error.
absl::Status ReplaceDurably(const std::string& path, const std::string& temporary,
                            std::string_view bytes, FileErrorMapper to_status);

}  // namespace holdfast::base
