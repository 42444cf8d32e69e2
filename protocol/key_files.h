// Writes the keys of a prefix as files in a directory. No key can name a path outside that
// directory. These functions are thread-safe.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"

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
  mode_t mode = 0640;
  std::optional<uid_t> owner = std::nullopt;
  std::optional<gid_t> group = std::nullopt;
};

// Returns the access for a directory that all who may read the files can search. The directory
// stays owned by this process's user, and no other user may modify it, so the files' owner cannot
// redirect a later write.
FileAccess DirectoryAccessFor(const FileAccess& access);
// Gives `access` to an open file or directory. `path` is for messages. A change of the mode clears
// the setgid bit, which an unprivileged service cannot keep.
absl::Status SetFileAccess(int fd, const std::string& path, const FileAccess& access);

// Validates `files` and creates them in `directory`, which must exist, be empty, and be writable by
// no other user. Nothing is synced.
absl::Status WriteKeyFiles(const std::string& directory, std::string_view prefix,
                           const std::vector<KeyFile>& files, const FileAccess& access);

}  // namespace holdfast::key_files
