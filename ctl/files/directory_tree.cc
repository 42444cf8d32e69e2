#include "ctl/files/directory_tree.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <system_error>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/atomic_file.h"
#include "base/file.h"
#include "base/file_owner.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/key_files.h"

namespace holdfast::ctl {
namespace {

using TreePath = std::filesystem::path;

bool IsLeftOutOfTree(const std::string& name) { return name == ".git" || name.starts_with(".."); }

bool MatchesPattern(std::string pattern, const std::string& path, const std::string& name,
                    bool is_directory) {
  if (pattern.ends_with('/')) {
    if (!is_directory) return false;
    pattern.pop_back();
  }
  const bool has_slash = pattern.find('/') != std::string::npos;
  if (pattern.starts_with("./")) pattern.erase(0, 1);
  if (pattern.starts_with('/')) pattern.erase(0, 1);
  return fnmatch(pattern.c_str(), (has_slash ? path + name : name).c_str(), FNM_PATHNAME) == 0;
}

bool IsWithin(const TreePath& inner, const TreePath& outer) {
  return std::ranges::mismatch(outer, inner).in1 == outer.end();
}

// Used instead of the library's disk errors, whose hints are about its disk cache.
absl::Status TreeError(std::string_view action, const std::string& path, int error) {
  return absl::FailedPreconditionError(fmt::format("cannot {} {}: {}", action,
                                                   base::EscapeForMessage(path),
                                                   std::generic_category().message(error)));
}

class TreeReader {
 public:
  TreeReader(std::string name, TreePath root, std::vector<std::string> excluded)
      : name_(std::move(name)), root_(std::move(root)), excluded_(std::move(excluded)) {}

  absl::StatusOr<FileValues> Read() && {
    if (absl::Status status = ReadDirectory(root_, ""); !status.ok()) return status;
    return std::move(values_);
  }

 private:
  absl::Status InvalidEntryError(const std::string& key, std::string_view what) const {
    return absl::InvalidArgumentError(
        fmt::format("{} {}", base::EscapeForMessage((TreePath(name_) / key).string()), what));
  }

  // REQUIRES: the path `directory` contains no symbolic link.
  absl::Status ReadDirectory(const TreePath& directory, const std::string& path) {
    std::error_code error;
    for (std::filesystem::directory_iterator entry(directory, error), end; !error && entry != end;
         entry.increment(error)) {
      const std::string name = entry->path().filename().string();
      const auto matches = [&](const std::string& pattern) {
        std::error_code ignored;
        return MatchesPattern(pattern, path, name, entry->is_directory(ignored));
      };
      if (IsLeftOutOfTree(name) || std::ranges::any_of(excluded_, matches)) continue;
      if (absl::Status status = ReadEntry(*entry, path + name); !status.ok()) return status;
    }
    return error ? TreeError("read", directory, error.value()) : absl::OkStatus();
  }

  absl::Status ReadEntry(std::filesystem::directory_entry entry, const std::string& key) {
    if (++entries_ > kSourceValuesMax || values_.size() == kSourceKeysMax) {
      return InvalidEntryError("", fmt::format("has more than {} files", kSourceKeysMax));
    }
    if (key.size() > key_files::kFilePathBytesMax)
      return InvalidEntryError(key, "is nested too deeply");
    std::error_code error;
    if (entry.is_symlink(error)) {
      const TreePath target = std::filesystem::canonical(entry.path(), error);
      if (error) return InvalidEntryError(key, "is a symbolic link that leads nowhere");
      const TreePath inside = target.lexically_relative(root_);
      if (!IsWithin(target, root_) || std::ranges::count(inside, TreePath(".git")) > 0) {
        return InvalidEntryError(
            key,
            "is a symbolic link that leads outside the directory, or into .git: replace it "
            "by a copy");
      }
      if (IsWithin(entry.path(), target))
        return InvalidEntryError(key, "is a symbolic link that makes a loop");
      entry.assign(target, error);
    }
    if (entry.is_directory(error)) return ReadDirectory(entry.path(), key + "/");
    if (!entry.is_regular_file(error))
      return InvalidEntryError(key, "is neither a file nor a directory");
    const base::OwnedFd file(open(entry.path().c_str(), O_RDONLY | O_CLOEXEC | O_NOFOLLOW));
    if (!file.valid()) return TreeError("read", entry.path(), errno);
    auto bytes = base::ReadAll(file.get(), entry.path(), kSourceBytesMax - bytes_, TreeError);
    if (absl::IsInvalidArgument(bytes.status())) {
      return InvalidEntryError(
          key, fmt::format("makes the files larger than {} MiB", kSourceBytesMax >> 20));
    }
    if (!bytes.ok()) return bytes.status();
    bytes_ += bytes->size();
    values_[key] = *std::move(bytes);
    return absl::OkStatus();
  }

  const std::string name_;
  const TreePath root_;
  const std::vector<std::string> excluded_;
  FileValues values_;
  size_t entries_ = 0;
  size_t bytes_ = 0;
};

// Opens the directory that holds `key`, without following a symbolic link below `directory`. On
// failure, returns an invalid descriptor and sets errno.
base::OwnedFd OpenParent(const std::string& directory, const std::string& key, bool create) {
  base::OwnedFd parent(open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  for (const TreePath& name : TreePath(key).parent_path()) {
    if (!parent.valid()) break;
    if (create && mkdirat(parent.get(), name.c_str(), ACCESSPERMS) != 0 && errno != EEXIST) {
      return base::OwnedFd();
    }
    parent = base::OwnedFd(
        openat(parent.get(), name.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW));
  }
  return parent;
}

// Writes a temporary file and renames it. A rename replaces a symbolic link, and never writes
// through it.
absl::Status ReplaceFileIn(const base::OwnedFd& parent, const TreePath& path,
                           const std::string& bytes, bool sync, TreeChanges* changes) {
  if (!parent.valid()) return TreeError("open the directory of", path, errno);
  const std::string name = path.filename();
  const std::string temporary = fmt::format("..holdfast-export-{}", getpid());
  const mode_t mode = S_IRUSR | S_IWUSR;  // Any value may be a secret.
  auto file = base::AtomicFile::Create(
      temporary,
      {.to_status = TreeError, .directory = parent.get(), .mode = mode, .is_durable = sync});
  absl::Status status = file.status();
  if (status.ok()) {
    ++changes->written;
    if (!base::KeepOwnerAndMode(file->fd(), parent.get(), name))
      changes->owner_changed.push_back(path);
    status = file->Append(bytes);
  }
  if (status.ok()) status = file->Commit(name);
  if (status.ok()) return status;
  return absl::FailedPreconditionError(
      fmt::format("{}: {}", base::EscapeForMessage(path.string()), base::Message(status)));
}

// Removes a file or a symbolic link, and the directories that this leaves empty. If the file is
// reached only through a symbolic link, removes that link instead.
absl::Status RemoveFromTree(const std::string& directory, const std::string& key) {
  TreePath path = key;
  base::OwnedFd parent = OpenParent(directory, path, /*create=*/false);
  while (!parent.valid() && (errno == ENOTDIR || errno == ELOOP) && path.has_parent_path()) {
    path = path.parent_path();
    parent = OpenParent(directory, path, /*create=*/false);
  }
  if ((!parent.valid() || unlinkat(parent.get(), path.filename().c_str(), 0) != 0) &&
      errno != ENOENT) {
    return TreeError("remove", TreePath(directory) / key, errno);
  }
  for (path = path.parent_path(); !path.empty(); path = path.parent_path()) {
    parent = OpenParent(directory, path, /*create=*/false);
    if (unlinkat(parent.get(), path.filename().c_str(), AT_REMOVEDIR) != 0) break;
  }
  return absl::OkStatus();
}

absl::Status CheckTreeKeys(const FileValues& values) {
  std::vector<key_files::KeyFile> files;
  files.reserve(values.size());
  for (const auto& [key, value] : values) files.push_back({key, value});
  if (absl::Status status = key_files::CheckKeyFiles("", files); !status.ok()) return status;
  for (const auto& [key, value] : values) {
    for (const TreePath& name : TreePath(key)) {
      if (!IsLeftOutOfTree(name)) continue;
      return absl::InvalidArgumentError(
          fmt::format("the key '{}' cannot be a file, because a name in its path is .git or begins "
                      "with two dots",
                      base::EscapeForMessage(key)));
    }
  }
  return absl::OkStatus();
}

// Returns whether the file or one of its directories is a symbolic link.
bool IsBehindLink(const std::string& directory, const std::string& key) {
  std::error_code error;
  for (TreePath path = key; !path.empty(); path = path.parent_path()) {
    if (std::filesystem::is_symlink(directory / path, error)) return true;
  }
  return false;
}

}  // namespace

absl::StatusOr<FileValues> ReadDirectoryTree(const std::string& directory,
                                             const std::vector<std::string>& excluded) {
  std::error_code error;
  TreePath root = std::filesystem::canonical(directory, error);
  if (error) return TreeError("read", directory, error.value());
  return TreeReader(directory, std::move(root), excluded).Read();
}

absl::StatusOr<TreeChanges> WriteDirectoryTree(const std::string& directory,
                                               const FileValues& values, bool prune) {
  if (absl::Status status = CheckTreeKeys(values); !status.ok()) return status;
  std::error_code error;
  std::filesystem::create_directories(directory, error);
  if (error) return TreeError("create", directory, error.value());
  absl::StatusOr<FileValues> existing = ReadDirectoryTree(directory);
  if (!existing.ok()) return existing.status();
  if (!prune) {  // A file that is kept must not conflict with the path of a key.
    FileValues both = *existing;
    both.insert(values.begin(), values.end());
    if (absl::Status status = CheckTreeKeys(both); !status.ok()) return status;
  }
  TreeChanges changes;
  for (const auto& [key, value] : *existing) {
    if (values.contains(key)) continue;
    changes.extra_files += prune ? 0 : 1;
    if (!prune) continue;
    changes.removed.push_back(key);
    if (absl::Status status = RemoveFromTree(directory, key); !status.ok()) return status;
  }
  // Regular files are written first. A symbolic link is kept if it then leads to the right value,
  // and is otherwise replaced by a file.
  std::vector<const FileValues::value_type*> others;
  const auto write = [&](const std::string& key, const std::string& value) {
    return ReplaceFileIn(OpenParent(directory, key, /*create=*/true), TreePath(directory) / key,
                         value, /*sync=*/false, &changes);
  };
  for (const auto& entry : values) {
    const auto& [key, value] = entry;
    const auto old = existing->find(key);
    if (IsBehindLink(directory, key)) {
      others.push_back(&entry);
    } else if (old == existing->end() || old->second != value) {
      if (absl::Status status = write(key, value); !status.ok()) return status;
    }
  }
  for (const auto* const entry : others) {
    const base::OwnedFd file(
        open((TreePath(directory) / entry->first).c_str(), O_RDONLY | O_CLOEXEC));
    const auto shown = base::ReadAll(file.get(), entry->first, kSourceBytesMax, TreeError);
    if (shown.ok() && *shown == entry->second) continue;
    if (absl::Status status = write(entry->first, entry->second); !status.ok()) return status;
  }
  if (changes.written == 0 && changes.removed.empty()) return changes;
  // One syncfs is much faster than an fsync of each of many files.
  const base::OwnedFd top = OpenParent(directory, "", /*create=*/false);
  if (syncfs(top.get()) != 0)
    return TreeError("sync the files that were replaced in", directory, errno);
  return changes;
}

absl::StatusOr<TreeChanges> ReplaceOneFile(const std::string& path, const std::string& bytes) {
  TreeChanges changes;
  const absl::Status status =
      ReplaceFileIn(OpenParent(base::DirectoryOf(path), "", /*create=*/false), path, bytes,
                    /*sync=*/true, &changes);
  if (!status.ok()) return status;
  return changes;
}

}  // namespace holdfast::ctl
