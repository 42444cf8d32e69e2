#include "agent/files/file_directory.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <set>
#include <system_error>

#include <fmt/format.h>

#include "base/file.h"
#include "base/log.h"
#include "base/user_text.h"

namespace holdfast::agent {
namespace {

constexpr char kCurrentLink[] = "..data";
constexpr char kNextLink[] = "..data_tmp";  // Some programs watch for this name.
constexpr char kReloadMarker[] = "..reload";
constexpr std::string_view kVersionStem = "..version-";
constexpr std::string_view kCheckStem = "..check-";
// Above this many files, syncing the whole file system is faster than syncing each file.
constexpr size_t kFilesSyncedOneByOne = 64;

absl::Status FilesError(std::string_view action, const std::string& path, int error) {
  return absl::InternalError(fmt::format(
      "cannot {} {}: {}{}", action, base::EscapeForMessage(path),
      std::generic_category().message(error),
      error == EROFS ? " (under systemd, add it to ReadWritePaths= and restart the agent)" : ""));
}

// Like mkdir. A directory that inherits the setgid bit would lose it in a chmod, so it gets its
// exact mode at once. That takes a child process, because all threads share the umask.
int MakeTopDirectory(const std::string& path, mode_t mode) {
  struct stat parent = {};
  if (access(path.c_str(), F_OK) == 0 || stat(base::DirectoryOf(path).c_str(), &parent) != 0 ||
      (parent.st_mode & S_ISGID) == 0)
    return mkdir(path.c_str(), S_IRWXU);
  const pid_t child = _Fork();  // It does not run gRPC's fork handlers.
  if (child == 0) {
    umask(0);
    _exit(mkdir(path.c_str(), mode) == 0 ? 0 : errno);
  }
  int end = 0;
  if (child < 0 || waitpid(child, &end, 0) < 0) return -1;
  errno = WEXITSTATUS(end);
  return end == 0 ? 0 : -1;
}

std::string TargetOfLink(const std::string& path) {
  std::error_code error;
  return std::filesystem::read_symlink(path, error);
}

std::vector<std::string> NamesIn(const std::string& directory) {
  std::vector<std::string> names;
  std::error_code error;
  for (std::filesystem::directory_iterator entry(directory, error), end; !error && entry != end;
       entry.increment(error)) {
    names.push_back(entry->path().filename());
  }
  return names;
}

// Lists the directory recursively, without following symlinks.
std::vector<std::filesystem::directory_entry> EntriesBelow(const std::string& directory) {
  std::vector<std::filesystem::directory_entry> entries;
  std::error_code error;
  for (std::filesystem::recursive_directory_iterator entry(directory, error), end;
       !error && entry != end; entry.increment(error)) {
    entries.push_back(*entry);
  }
  return entries;
}

absl::Status SyncTree(const std::string& directory, const std::vector<std::string>& created) {
  const auto sync = [](const std::string& path, int (*how)(int)) {
    const base::OwnedFd fd(open(path.c_str(), O_RDONLY | O_CLOEXEC));
    return fd.valid() && how(fd.get()) == 0 ? absl::OkStatus() : FilesError("sync", path, errno);
  };
  if (created.size() > kFilesSyncedOneByOne) return sync(directory, syncfs);
  absl::Status status = sync(directory, fsync);
  for (const std::string& path : created) status.Update(sync(path, fsync));
  return status;
}

// Returns true if a running process owns this check directory. During a graceful reload, that can
// be another agent.
bool IsCheckOfLivingProcess(std::string_view name) {
  name.remove_prefix(kCheckStem.size());
  const auto pid = base::ParseInteger<int64_t>(name.substr(0, name.find('-')), 1, INT32_MAX);
  return pid.ok() && kill(static_cast<pid_t>(*pid), 0) == 0;
}

}  // namespace

void FileDirectory::Remove(const std::string& directory) {
  std::error_code ignored;
  std::filesystem::remove_all(directory, ignored);
}

absl::Status FileDirectory::CheckKeys(const Files& files) const {
  if (absl::Status status = key_files::CheckKeyFiles(prefix_, files); !status.ok()) return status;
  for (const std::string& name : TopNames(files)) {
    if (!name.starts_with("..")) continue;
    return absl::InvalidArgumentError(fmt::format(
        "'{}' cannot be a file, because the agent keeps names that begin with two dots for itself",
        base::EscapeForMessage(name)));
  }
  return absl::OkStatus();
}

std::vector<std::string> FileDirectory::TopNames(const Files& files) const {
  std::vector<std::string> names;
  for (const key_files::KeyFile& file : files) {
    const std::string_view path = key_files::PathOfKey(prefix_, file.key).value_or("");
    const std::string_view name = path.substr(0, path.find('/'));
    if (names.empty() || names.back() != name) names.emplace_back(name);
  }
  std::ranges::sort(names);
  return names;
}

bool FileDirectory::IsOwnLink(const std::string& name) const {
  return TargetOfLink(PathOf(name)) == fmt::format("{}/{}", kCurrentLink, name);
}

std::string FileDirectory::Version() const { return TargetOfLink(PathOf(kCurrentLink)); }

bool FileDirectory::HasFiles() const { return !EntriesBelow(PathOf(kCurrentLink)).empty(); }

bool FileDirectory::AdoptSettings() const {
  struct stat top = {};
  struct stat current = {};
  if (lstat(path_.c_str(), &top) != 0) return true;
  // Any other mode was set on purpose to control access, so it is left alone.
  if ((access_.owner.has_value() || access_.group.has_value()) && top.st_uid == geteuid() &&
      top.st_mode == (S_IFDIR | S_IRWXU)) {
    key_files::SetDirectoryAccess(path_, access_).IgnoreError();
  }
  const gid_t group = access_.group.value_or((top.st_mode & S_ISGID) != 0 ? top.st_gid : getegid());
  return stat(PathOf(kCurrentLink).c_str(), &current) != 0 || current.st_gid == group;
}

bool FileDirectory::Matches(const Files& files) const {
  const std::string version = Version();
  if (version.empty()) return false;
  const key_files::KeyFileReader reader(PathOf(version), access_);
  const auto is_there = [&](const key_files::KeyFile& file) {
    return reader.Has(std::string(key_files::PathOfKey(prefix_, file.key).value_or("")),
                      file.value);
  };
  const auto has_its_mode = [this](const std::string& directory) {
    struct stat info = {};
    return stat(directory.c_str(), &info) == 0 &&
           (info.st_mode & ACCESSPERMS) == key_files::DirectoryModeFor(access_);
  };
  if (!has_its_mode(PathOf(version)) || !std::ranges::all_of(files, is_there)) return false;
  // Python writes these next to any module that it imports.
  const auto is_bytecode = [](std::string_view path) {
    return path.find("/__pycache__") != std::string_view::npos;
  };
  size_t count = std::ranges::count_if(files, is_bytecode, &key_files::KeyFile::key);
  for (const std::filesystem::directory_entry& entry : EntriesBelow(PathOf(version))) {
    if (is_bytecode(entry.path().native())) continue;
    std::error_code error;
    if (!entry.is_directory(error)) {
      ++count;
    } else if (!has_its_mode(entry.path())) {
      return false;
    }
  }
  return count == files.size() &&
         std::ranges::all_of(TopNames(files), [this](const auto& name) { return IsOwnLink(name); });
}

absl::StatusOr<std::string> FileDirectory::Write(const Files& files, const std::string& stem,
                                                 const std::string& earlier,
                                                 std::vector<std::string>* created) const {
  if (MakeTopDirectory(path_, key_files::DirectoryModeFor(access_)) == 0) {
    if (absl::Status status = key_files::SetDirectoryAccess(path_, access_); !status.ok()) {
      rmdir(path_.c_str());
      return status;
    }
  } else if (errno != EEXIST) {
    return FilesError("create", path_, errno);
  }
  std::string directory = PathOf(stem + "XXXXXX");
  if (mkdtemp(directory.data()) == nullptr) return FilesError("write to", path_, errno);
  const absl::Status status =
      key_files::WriteKeyFiles(directory, prefix_, files, access_, earlier, created);
  if (status.ok()) return directory;
  Remove(directory);
  return status;
}

absl::StatusOr<std::string> FileDirectory::WriteCopy(const Files& files) const {
  // Use no hard links, because a check could change the files in use through them.
  absl::StatusOr<std::string> copy =
      Write(files, fmt::format("{}{}-", kCheckStem, getpid()), "", nullptr);
  // A check may run the program as that program's own user.
  if (copy.ok()) key_files::SetDirectoryAccess(*copy, access_).IgnoreError();
  return copy;
}

absl::Status FileDirectory::Replace(const Files& files, bool reuse_files) const {
  const std::vector<std::string> names = TopNames(files);
  // Find the agent's symlinks that an editor has replaced with regular files.
  std::set<std::string> edited;
  for (const std::string& name : NamesIn(PathOf(kCurrentLink))) {
    struct stat info = {};
    if (lstat(PathOf(name).c_str(), &info) == 0 && S_ISREG(info.st_mode)) edited.insert(name);
  }
  for (const std::string& name : names) {
    struct stat info = {};
    if (lstat(PathOf(name).c_str(), &info) != 0 || IsOwnLink(name) || edited.contains(name))
      continue;
    return absl::FailedPreconditionError(fmt::format(
        "{} is in the way, and is not the agent's: move it", base::EscapeForMessage(PathOf(name))));
  }
  std::vector<std::string> created;
  const absl::StatusOr<std::string> written =
      Write(files, std::string(kVersionStem), reuse_files ? PathOf(kCurrentLink) : "", &created);
  if (!written.ok()) return written.status();
  const std::string version = std::filesystem::path(*written).filename();
  absl::Status status = Swap(version, created);
  if (Version() != version) {
    Remove(*written);
    return status;
  }
  for (const std::string& name : names) {
    if (!IsOwnLink(name)) status.Update(SetLink(name, fmt::format("{}/{}", kCurrentLink, name)));
  }
  for (const std::string& name : NamesIn(path_)) {
    if (!std::ranges::binary_search(names, name) && (IsOwnLink(name) || edited.contains(name)))
      unlink(PathOf(name).c_str());
  }
  status.Update(base::SyncDirectory(path_, FilesError));
  return status;
}

absl::Status FileDirectory::Swap(const std::string& version,
                                 const std::vector<std::string>& created) const {
  absl::Status status = key_files::SetDirectoryAccess(PathOf(version), access_);
  if (status.ok()) status = SyncTree(PathOf(version), created);
  if (status.ok()) status = base::WriteSynced(PathOf(kReloadMarker), "", FilesError);
  if (status.ok()) status = base::SyncDirectory(path_, FilesError);
  if (status.ok()) status = SetLink(kCurrentLink, version);
  return status;
}

absl::Status FileDirectory::SetLink(const std::string& name, const std::string& target) const {
  const std::string next = PathOf(kNextLink);
  unlink(next.c_str());
  const bool done =
      symlink(target.c_str(), next.c_str()) == 0 && rename(next.c_str(), PathOf(name).c_str()) == 0;
  return done ? absl::OkStatus() : FilesError("create", PathOf(name), errno);
}

std::vector<std::string> FileDirectory::UnusedNames() const {
  std::vector<std::string> names;
  const std::string current = Version();
  for (const std::string& name : NamesIn(path_)) {
    const bool unused = name.starts_with(kVersionStem)
                            ? name != current
                            : name.starts_with(kCheckStem) && !IsCheckOfLivingProcess(name);
    if (unused) names.push_back(name);
  }
  return names;
}

void FileDirectory::RemoveOldVersions() const {
  for (const std::string& name : UnusedNames()) Remove(PathOf(name));
}

void FileDirectory::RetireOldVersions() const {
  for (const std::string& name : UnusedNames()) {
    if (name.starts_with(kVersionStem)) {
      if (Retire(name)) continue;
      LOG_INFO(
          "removing the previous version {} early, because its mode or owner is outdated or its "
          "files cannot be copied",
          base::EscapeForMessage(PathOf(name)));
    }
    Remove(PathOf(name));
  }
}

bool FileDirectory::Retire(const std::string& version) const {
  struct stat current = {};
  if (stat(PathOf(kCurrentLink).c_str(), &current) != 0) return false;
  // No other user can enter this directory, so none can open a copy before it has its owner.
  std::string scratch = PathOf(fmt::format("{}{}-XXXXXX", kCheckStem, getpid()));
  if (mkdtemp(scratch.data()) == nullptr) return false;
  const std::string copy = scratch + "/copy";
  const auto retire = [&](const std::filesystem::path& path) {
    struct stat info = {};
    if (lstat(path.c_str(), &info) != 0) return false;
    // A program that watches a directory needs to see a deletion even if a file was only added.
    if (S_ISDIR(info.st_mode)) {
      std::string marker = path / "..retired-XXXXXX";
      const int fd = mkostemp(marker.data(), O_CLOEXEC);
      if (fd < 0) return false;
      const bool removed = unlink(marker.c_str()) == 0;
      close(fd);
      return removed;
    }
    if (info.st_mode != (S_IFREG | access_.mode) || info.st_gid != current.st_gid ||
        info.st_uid != access_.owner.value_or(current.st_uid)) {
      return false;
    }
    if (info.st_nlink > 1) return true;  // The current version has the same file.
    std::error_code error;
    const bool names_owners = access_.owner.has_value() || access_.group.has_value();
    const timespec times[] = {info.st_atim, info.st_mtim};
    return std::filesystem::copy_file(path, copy, error) &&
           utimensat(AT_FDCWD, copy.c_str(), times, 0) == 0 &&
           (!names_owners || chown(copy.c_str(), info.st_uid, info.st_gid) == 0) &&
           rename(copy.c_str(), path.c_str()) == 0;
  };
  const bool retired =
      retire(PathOf(version)) && std::ranges::all_of(EntriesBelow(PathOf(version)), retire);
  Remove(scratch);
  return retired;
}

bool FileDirectory::IsReloadDue() const { return access(PathOf(kReloadMarker).c_str(), F_OK) == 0; }

void FileDirectory::MarkReloaded() const { unlink(PathOf(kReloadMarker).c_str()); }

}  // namespace holdfast::agent
