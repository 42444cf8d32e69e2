// Manages a directory that holds the keys of a prefix as files. All files are replaced atomically,
// in the way that Kubernetes updates a ConfigMap volume (Agent F1):
//
//   nginx.conf -> ..data/nginx.conf    a symlink for each top-level name
//   ..data -> ..version-XXXXXX         the one symlink that an update replaces
//   ..version-XXXXXX/nginx.conf
//
// All state is on disk. One thread may replace the files while other threads read or check them.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "client/files/key_files.h"

namespace holdfast::agent {

class FileDirectory {
 public:
  using Files = std::vector<key_files::KeyFile>;  // Sorted by key.

  // A file's path below `path` is its key without `prefix`. `access` has the files' mode, owner and
  // group. The first write creates the directory, whose parent must exist.
  FileDirectory(std::string path, std::string prefix, const key_files::FileAccess& access)
      : path_(std::move(path)), prefix_(std::move(prefix)), access_(access) {}

  // Returns InvalidArgument, naming the key, if a key cannot be a file in such a directory.
  absl::Status CheckKeys(const Files& files) const;
  // Returns true if the directory currently has exactly these files.
  bool Matches(const Files& files) const;
  // Returns true if there is a current version, and it is not empty.
  bool HasFiles() const;
  // The constructor's `access` may have changed since an earlier run wrote the files. This lets
  // their new owner or group into the directory, and returns false if the files have a group that
  // they should not have.
  bool AdoptSettings() const;

  // Writes the files to a temporary directory for a check command, and returns its path. The caller
  // must remove it.
  absl::StatusOr<std::string> WriteCopy(const Files& files) const;
  // Removes `directory` recursively, and ignores errors.
  static void Remove(const std::string& directory);
  // Replaces the current files with `files`. After an error or a crash, either the old or the new
  // files are in place, and IsReloadDue is true if it is the new ones. Set `reuse_files` if the
  // current files are known to be synced to disk. Unchanged files then become hard links to them.
  // Returns FailedPrecondition if something that is not the agent's has one of the top-level names.
  absl::Status Replace(const Files& files, bool reuse_files) const;
  // Removes all versions but the current one, and the temporary directories that dead processes
  // have left.
  void RemoveOldVersions() const;
  // Like RemoveOldVersions, but leaves an old version readable, and replaces its outdated files
  // with copies. A program that watches such a file with inotify sees it deleted. The version is
  // removed if that fails, or if its mode, owner or group is not the current one.
  void RetireOldVersions() const;

  // Returns true if the files were replaced and MarkReloaded has not been called since. This
  // survives a crash. Call MarkReloaded once the program that reads the files has reloaded them.
  bool IsReloadDue() const;
  void MarkReloaded() const;

 private:
  std::string PathOf(std::string_view name) const { return path_ + "/" + std::string(name); }
  std::vector<std::string> TopNames(const Files& files) const;
  bool IsOwnLink(const std::string& name) const;
  // Returns the name of the current version's directory, or an empty string if there is none.
  std::string Version() const;
  // Returns the names of the directories that RemoveOldVersions removes.
  std::vector<std::string> UnusedNames() const;
  // Returns false if the version must be removed instead.
  bool Retire(const std::string& version) const;
  absl::Status SetLink(const std::string& name, const std::string& target) const;
  // Writes the files to a new directory whose name begins with `stem`, and returns its path. For
  // `earlier` and `created`, see WriteKeyFiles.
  absl::StatusOr<std::string> Write(const Files& files, const std::string& stem,
                                    const std::string& earlier,
                                    std::vector<std::string>* created) const;
  absl::Status Swap(const std::string& version, const std::vector<std::string>& created) const;

  const std::string path_;
  const std::string prefix_;
  const key_files::FileAccess access_;
};

}  // namespace holdfast::agent
