// The one way to write a file atomically: it is written under a temporary name, and then renamed.
// After an error or a crash, its final name has either the old content or all of the new content.
//
// Only one thread at a time may use an AtomicFile. A failed fsync is never retried (base/file.h),
// so after any error the only thing to do with the object is to destroy it.
#pragma once

#include <fcntl.h>
#include <sys/stat.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/file.h"

namespace holdfast::base {

// Is called before each step that changes the disk, with the name of the step. A result other than
// 0 is the errno with which the step then fails. Tests end or suspend the process here.
using FileStep = std::function<int(std::string_view step)>;

// Makes an object that closes `fd` when it is destroyed.
using DescriptorOwner = std::shared_ptr<void> (*)(int fd);
template <class Descriptor>
std::shared_ptr<void> OwnDescriptor(int fd) {
  return std::make_shared<Descriptor>(fd);
}

struct AtomicFileOptions {
  FileErrorMapper to_status = DiskError;
  // The open directory that relative names start from. It must outlive the AtomicFile.
  int directory = AT_FDCWD;
  mode_t mode = S_IRUSR | S_IWUSR;
  // If this is false, nothing is synced, and a power cut may leave the file empty or incomplete.
  bool is_durable = true;
  // If this is true, Create returns FailedPrecondition while another exclusive AtomicFile has the
  // temporary name. Otherwise it takes the name over, and the other one's Commit fails.
  bool is_exclusive = false;
  DescriptorOwner own = OwnDescriptor<OwnedFd>;
  // The steps are "create", "write", "sync", "rename" and "sync directory".
  FileStep before_step = nullptr;
};

class AtomicFile {
 public:
  // Creates the file `temporary`. A leftover is removed first, so it passes on neither its mode
  // nor, if it is a symbolic link, its target. Processes that may write at the same time need
  // either different temporary names or `is_exclusive`.
  static absl::StatusOr<AtomicFile> Create(std::string temporary, AtomicFileOptions options = {});
  // Writes and commits a whole file.
  static absl::Status Replace(const std::string& path, std::string temporary,
                              std::string_view bytes, AtomicFileOptions options = {});

  AtomicFile(AtomicFile&&) noexcept = default;
  AtomicFile& operator=(AtomicFile&&) = delete;
  AtomicFile(const AtomicFile&) = delete;
  AtomicFile& operator=(const AtomicFile&) = delete;
  // Removes the temporary file, unless it was committed or taken over.
  ~AtomicFile();

  // Does not buffer, so the bytes can be read under the temporary name at once.
  absl::Status Append(std::string_view bytes);
  // Is optional. It leaves only the rename and the sync of the directory to Commit, unless more is
  // appended.
  absl::Status Sync();
  // Syncs the file, renames it to `path` in the same directory, and syncs that directory. Returns
  // Aborted if another process has removed or replaced the temporary file.
  absl::Status Commit(const std::string& path);

  // The descriptor is for changing the owner, the mode or the size before Sync and Commit.
  int fd() const { return fd_; }
  const std::string& temporary() const { return temporary_; }

 private:
  AtomicFile(std::string temporary, int fd, AtomicFileOptions options);
  absl::Status SyncDirectoryOf(const std::string& path) const;

  std::string temporary_;
  AtomicFileOptions options_;
  int fd_;
  std::shared_ptr<void> owner_;  // Null after a move.
  uint64_t bytes_ = 0;
  bool is_synced_ = false;
};

}  // namespace holdfast::base
