// The keys of a prefix as files in a directory. No key can lead outside that directory.
// Threads: any.
#pragma once

#include <sys/types.h>

#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"

namespace holdfast::key_files {

// Of one name in a path, and of a whole path below the directory.
inline constexpr size_t kFileNameBytesMax = 255;
inline constexpr size_t kFilePathBytesMax = 2048;

// Both point into the caller's memory.
struct KeyFile {
  std::string_view key;
  std::string_view value;
};

// What follows the last / of the prefix: "b/c" for the key "/a/b/c" under "/a/" or under "/a/b".
// InvalidArgument, with the key: that is no plain relative path.
absl::StatusOr<std::string_view> PathOfKey(std::string_view prefix, std::string_view key);

// InvalidArgument, with the key: it has no path, or it would be both a file and a directory.
// REQUIRES: `files` is sorted by key.
absl::Status CheckKeyFiles(std::string_view prefix, const std::vector<KeyFile>& files);

// Whoever may read files of this mode may search the directory, and only its owner may change it.
mode_t DirectoryModeFor(mode_t mode);

// Whether it is a regular file with exactly this content and mode.
bool FileHasValue(const std::string& path, std::string_view value, mode_t mode);

// Checks them, and creates them in `directory`, which must exist, be empty, and be writable by no
// other user. Nothing is synced. A file that `earlier`, another such directory, has with the same
// value, mode and owners becomes a hard link to that one, which is several times faster.
absl::Status WriteKeyFiles(const std::string& directory, std::string_view prefix,
                           const std::vector<KeyFile>& files, mode_t mode,
                           const std::string& earlier = "");

}  // namespace holdfast::key_files
