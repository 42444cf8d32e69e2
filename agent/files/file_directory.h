// A directory whose files are replaced together, as Kubernetes does it for a ConfigMap (Agent F1):
//
//   nginx.conf -> ..data/nginx.conf    a link for each name at the top
//   ..data -> ..version-XXXXXX         the one link that is replaced
//   ..version-XXXXXX/nginx.conf
//
// All that it knows is on disk. Threads: one may replace the files while others read or check.
#pragma once

#include <sys/types.h>

#include <string>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "client/files/key_files.h"

namespace holdfast::agent {

class FileDirectory {
 public:
  using Files = std::vector<key_files::KeyFile>;  // sorted by key

  FileDirectory(std::string path, std::string prefix, mode_t mode)
      : path_(std::move(path)), prefix_(std::move(prefix)), mode_(mode) {}

  // InvalidArgument, with the key: it cannot be a file in such a directory.
  absl::Status CheckKeys(const Files& files) const;
  // Whether exactly these files are there now.
  bool Holds(const Files& files) const;
  // The same, or they are those of the version before.
  bool HasHeld(const Files& files) const;
  bool HasFiles() const;

  // Writes the files to a directory that exists only while `use` runs. Returns the disk's error, or
  // what `use` returns.
  absl::Status WithCopy(const Files& files,
                        absl::FunctionRef<absl::Status(const std::string& directory)> use) const;
  // After an error or a crash, either the old or the new files are there, and a reload is due if
  // it is the new ones.
  absl::Status Replace(const Files& files) const;
  // The name of the current version; empty if there is none.
  std::string Version() const;
  // If `previous` has been replaced, removes what is older. That one stays for readers that are in
  // the middle of it.
  void Tidy(const std::string& previous) const;

  bool IsReloadDue() const;
  void NoteReloaded() const;

 private:
  std::string PathOf(std::string_view name) const { return path_ + "/" + std::string(name); }
  std::vector<std::string> TopNames(const Files& files) const;
  bool IsOwnLink(const std::string& name) const;
  bool IsInVersion(const Files& files, const std::string& version) const;
  absl::Status SetLink(const std::string& name, const std::string& target) const;
  // Returns the path of a new directory whose name begins with `stem`. For `earlier`, see
  // WriteKeyFiles.
  absl::StatusOr<std::string> Write(const Files& files, const std::string& stem,
                                    const std::string& earlier) const;
  absl::Status Swap(const Files& files, const std::string& version) const;

  const std::string path_;
  const std::string prefix_;
  const mode_t mode_;
};

}  // namespace holdfast::agent
