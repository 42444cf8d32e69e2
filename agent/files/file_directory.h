// Manages a directory that holds the keys of a prefix as ordinary files, each of which is renamed
// into place (Agent F1). Whatever else is in the directory stays (Agent F6).
//
// All state is on disk. One thread may change the files while other threads compare them.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "protocol/key_files.h"

namespace holdfast::agent {

class FileTree;

class FileDirectory {
 public:
  using Files = std::vector<key_files::KeyFile>;  // Sorted by key.

  // A file's path below `path` is its key without `prefix`, which ends with a slash. `access` has
  // the files' mode, owner and group. The first update creates the directory, whose parent must
  // exist.
  FileDirectory(std::string path, std::string prefix, const key_files::FileAccess& access)
      : path_(std::move(path)), prefix_(std::move(prefix)), access_(access) {}

  // Returns InvalidArgument, naming the key, if a key cannot be a file in such a directory.
  absl::Status CheckKeys(const Files& files) const;
  // Returns true if the agent's files in the directory are exactly these. It reads all of them.
  bool Matches(const Files& files) const;
  // Returns true if the directory has a file of the agent's.
  bool HasFiles() const;

  // Makes the agent's files equal to `files`, and returns true if that has changed anything. The
  // reload is then due. If `written` is not null, it has the files of the last update, which must
  // have succeeded, and only those that differ from them are touched. Returns FailedPrecondition,
  // and changes no file, if a key needs the path of something that is not the agent's.
  absl::StatusOr<bool> Update(const Files& files, const Files* written) const;
  // Completes a change that a crash has interrupted, if there is one. It needs no data.
  absl::Status CompleteInterruptedChange() const;
  // Removes what earlier processes have left in the directory besides the files.
  void RemoveLeftovers() const;

  // Returns true if the files have changed and MarkReloaded has not been called since. This
  // survives a crash. Call MarkReloaded once the program that reads the files has reloaded them.
  bool IsReloadDue() const;
  void MarkReloaded() const;

 private:
  // Returns the files with their paths in place of their keys.
  Files ByPath(const Files& files) const;
  // Creates the directory if it is missing.
  absl::Status Create() const;
  // Brings the directory into the state that a successful update leaves, apart from the files.
  absl::Status Tidy(FileTree& tree) const;
  absl::Status AdoptSettings(FileTree& tree) const;

  const std::string path_;
  const std::string prefix_;
  const key_files::FileAccess access_;
};

}  // namespace holdfast::agent
