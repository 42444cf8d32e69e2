// A directory whose files are replaced together, as Kubernetes does it for a ConfigMap (Agent F1):
//
//   nginx.conf -> ..data/nginx.conf    a link for each name at the top
//   ..data -> ..version-XXXXXX         the one link that is replaced
//   ..version-XXXXXX/nginx.conf
//
// All that it knows is on disk. Threads: one may replace the files while others read or check.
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
  using Files = std::vector<key_files::KeyFile>;  // sorted by key

  FileDirectory(std::string path, std::string prefix, const key_files::FileAccess& access)
      : path_(std::move(path)), prefix_(std::move(prefix)), access_(access) {}

  // InvalidArgument, with the key: it cannot be a file in such a directory.
  absl::Status CheckKeys(const Files& files) const;
  // Whether exactly these files are there now.
  bool Holds(const Files& files) const;
  bool HasFiles() const;
  // The settings may have changed since the files were written. This lets their new owner or group
  // into the directory, and returns false if the files have a group that they should not have.
  bool AdoptSettings() const;

  // Writes the files to another directory, and returns its path. The caller removes it.
  absl::StatusOr<std::string> WriteCopy(const Files& files) const;
  static void Remove(const std::string& directory);
  // After an error or a crash, either the old or the new files are there, and a reload is due if
  // it is the new ones. With `shares`, the current files are known to be synced, and are reused.
  absl::Status Replace(const Files& files, bool shares) const;
  // Removes all versions but the current one, and the copies that dead processes have left.
  void RemoveOldVersions() const;

  bool IsReloadDue() const;
  void NoteReloaded() const;

 private:
  std::string PathOf(std::string_view name) const { return path_ + "/" + std::string(name); }
  std::vector<std::string> TopNames(const Files& files) const;
  bool IsOwnLink(const std::string& name) const;
  // The name of the current version; empty if there is none.
  std::string Version() const;
  absl::Status SetLink(const std::string& name, const std::string& target) const;
  // Returns the path of a new directory whose name begins with `stem`. For `earlier` and `created`,
  // see WriteKeyFiles.
  absl::StatusOr<std::string> Write(const Files& files, const std::string& stem,
                                    const std::string& earlier,
                                    std::vector<std::string>* created) const;
  absl::Status Swap(const std::string& version, const std::vector<std::string>& created) const;

  const std::string path_;
  const std::string prefix_;
  const key_files::FileAccess access_;
};

}  // namespace holdfast::agent
