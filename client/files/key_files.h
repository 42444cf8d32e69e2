// The keys of a prefix as files in a directory. No key can lead outside that directory.
// Threads: any.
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

// Who may use the files. Without an owner or a group, they get those of any new file.
struct FileAccess {
  mode_t mode = 0644;
  std::optional<uid_t> owner = std::nullopt;
  std::optional<gid_t> group = std::nullopt;
};

// Lets all who may read the files search the directory. It stays this process's, and nobody else
// may change it, so the files' owner cannot lead a later write elsewhere.
mode_t DirectoryModeFor(const FileAccess& access);
absl::Status SetDirectoryAccess(const std::string& directory, const FileAccess& access);

// A directory of files, which may not exist.
class KeyFileReader {
 public:
  KeyFileReader(const std::string& directory, const FileAccess& access);
  // Whether it has a regular file with exactly this content and access.
  bool Has(const std::string& path, std::string_view value) const;
  int fd() const { return directory_.get(); }

 private:
  const base::OwnedFd directory_;
  FileAccess access_;  // With an owner and a group.
};

// Checks them, and creates them in `directory`, which must exist, be empty, and be writable by no
// other user. Nothing is synced. A file that `earlier`, another such directory, has with the same
// value and access becomes a hard link to that one, which is several times faster. `created` gets
// the paths of the other files and of the directories.
absl::Status WriteKeyFiles(const std::string& directory, std::string_view prefix,
                           const std::vector<KeyFile>& files, const FileAccess& access,
                           const std::string& earlier = "",
                           std::vector<std::string>* created = nullptr);

}  // namespace holdfast::key_files
