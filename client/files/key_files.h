// Writes the keys of a prefix as files in a directory, and compares existing files with them. No
// key can name a path outside that directory. These functions are thread-safe.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/file.h"

namespace holdfast::key_files {

// The maximum length of one path component, and of a whole path relative to the directory. A key
// that exceeds either has no valid path.
inline constexpr size_t kFileNameBytesMax = 255;
inline constexpr size_t kFilePathBytesMax = 2048;

// A key and its value. Both point into the caller's memory.
struct KeyFile {
  std::string_view key;
  std::string_view value;
};

// Returns the relative path for a key, which is the part after the prefix's last slash. For
// example, the key "/a/b/c" has the path "b/c" under the prefix "/a/" or "/a/b". Returns
// InvalidArgument, naming the key, if that is not a plain relative path. The result points into
// `key`.
absl::StatusOr<std::string_view> PathOfKey(std::string_view prefix, std::string_view key);

// Returns InvalidArgument, naming the key, if a key has no valid path or would be both a file and a
// directory.
// REQUIRES: `files` is sorted by key.
absl::Status CheckKeyFiles(std::string_view prefix, const std::vector<KeyFile>& files);

// The mode and ownership of the files. An unset owner or group means the default for new files.
struct FileAccess {
  mode_t mode = 0644;
  std::optional<uid_t> owner = std::nullopt;
  std::optional<gid_t> group = std::nullopt;
};

// Returns a directory mode that lets all who may read the files search the directory. The directory
// stays owned by this process's user, and no other user may modify it, so the files' owner cannot
// redirect a later write.
mode_t DirectoryModeFor(const FileAccess& access);
// Gives an existing directory that mode and the group of `access`. A change of the mode clears the
// setgid bit, which an unprivileged service cannot keep. Fails if `directory` is a symbolic link.
absl::Status SetDirectoryAccess(const std::string& directory, const FileAccess& access);

// Compares the files in a directory with expected values. The directory need not exist.
class KeyFileReader {
 public:
  KeyFileReader(const std::string& directory, const FileAccess& access);
  // Returns true if `path` is a regular file with exactly this content, and the expected mode and
  // ownership. `path` is relative to the directory.
  bool Has(const std::string& path, std::string_view value) const;
  // Returns the directory's descriptor, which this object owns. It is negative if the directory
  // could not be opened.
  int fd() const { return directory_.get(); }

 private:
  const base::OwnedFd directory_;
  FileAccess access_;  // The owner and the group are always set.
};

// Validates `files` and creates them in `directory`, which must exist, be empty, and be writable by
// no other user. Nothing is synced.
//
// `earlier` may name a directory from a previous call. A file that it has with the same value and
// access becomes a hard link, which is several times faster. `created` receives the paths of the
// other files and of the directories, each beginning with `directory`.
absl::Status WriteKeyFiles(const std::string& directory, std::string_view prefix,
                           const std::vector<KeyFile>& files, const FileAccess& access,
                           const std::string& earlier = "",
                           std::vector<std::string>* created = nullptr);

}  // namespace holdfast::key_files
