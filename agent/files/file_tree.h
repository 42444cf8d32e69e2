// FileTree is an open directory, and the system calls that the agent makes below it. None of them
// follows a symbolic link there, so a link that somebody has planted cannot redirect a write.
//
// A path is relative to the directory, and ends with a slash if it is meant as a directory. A name
// is that of an entry at the top. An error is NotFound if the path does not exist, or leads through
// anything but directories. Only one thread at a time may use an object.
#pragma once

#include <sys/stat.h>

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/file.h"
#include "protocol/key_files.h"

namespace holdfast::agent {

// The base::FileErrorMapper of the agent's files.
absl::Status FilesError(std::string_view action, const std::string& path, int error);

// Returns "a/" for "a/b" and for "a/b/", and an empty string for a path at the top.
std::string_view ParentOfPath(std::string_view path);

class FileTree {
 public:
  // `directory` itself may be a symbolic link.
  static absl::StatusOr<FileTree> Open(std::string directory);

  int fd() const { return top_.get(); }
  std::string FullPath(std::string_view path) const { return directory_ + "/" + std::string(path); }

  // Describes the entry whatever its type is, even if `path` ends with a slash.
  std::optional<struct stat> Stat(std::string_view path);
  // Returns InvalidArgument if the file has more than `bytes_max` bytes.
  absl::StatusOr<std::string> Read(std::string_view path, size_t bytes_max);
  // Returns the names at the top.
  std::vector<std::string> Names() const;
  // Returns the paths of all entries below `directory`, relative to it, and sorted.
  std::vector<std::string> PathsBelow(std::string_view directory) const;

  // Creates a file. Unless the file system lacks O_TMPFILE, it gets its name only once it has all
  // its bytes and its access. With `syncs`, its content is on disk afterwards.
  absl::Status Create(const std::string& name, std::string_view bytes,
                      const key_files::FileAccess& access, bool syncs) const;
  // Creates a directory, with the access that suits files with `access`.
  absl::Status CreateSubdirectory(const std::string& name, const key_files::FileAccess& access);
  // Gives that access to an existing one.
  absl::Status SetDirectoryAccess(std::string_view directory, const key_files::FileAccess& access);
  absl::Status Rename(const std::string& name, std::string_view path);
  // Removes a file or an empty directory. Succeeds if there is no entry of that kind.
  absl::Status Remove(std::string_view path);
  // Removes an entry with everything below it, and ignores errors.
  void RemoveAll(std::string_view name) const;
  // Syncs the entries of a directory. An empty path means the top.
  absl::Status Sync(std::string_view directory = "");
  // Syncs the whole file system, which is faster than syncing many files one by one.
  absl::Status SyncEverything() const;

 private:
  FileTree(std::string directory, base::OwnedFd top)
      : directory_(std::move(directory)), top_(std::move(top)) {}
  // Returns a descriptor that is valid until the next call, or -1 with errno set.
  int Enter(std::string_view directory);

  std::string directory_;
  base::OwnedFd top_;
  // The subdirectory that was entered last. Sorted paths mostly need the same one again.
  std::string entered_path_;
  base::OwnedFd entered_;
};

}  // namespace holdfast::agent
