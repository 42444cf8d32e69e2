#include "ctl/backup/restore_directory.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <sys/file.h>

#include <algorithm>
#include <cerrno>

#include <fmt/format.h>

namespace holdfast::ctl {
namespace {

namespace fs = std::filesystem;

// What a member needs in addition to its data, for the import and for its Raft log.
constexpr uint64_t kMemberRoomBytes = uint64_t{128} << 20;

uint64_t MebibytesUp(uint64_t bytes) { return (bytes + (uint64_t{1} << 20) - 1) >> 20; }

// A disk that does not report its size is taken to have room.
uint64_t AvailableBytes(const std::string& dir) {
  std::error_code error;
  const fs::space_info space = fs::space(dir, error);
  return error || space.capacity == 0 ? UINT64_MAX : space.available;
}

// Returns whether the file system can free a part of the file, by trying that behind its end.
bool CanFreeParts(const std::string& path, uint64_t bytes) {
  const base::OwnedFd fd(open(path.c_str(), O_WRONLY | O_CLOEXEC));
  return fallocate(fd.get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, static_cast<off_t>(bytes),
                   1) == 0;
}

// Returns true if `dir` has only what this command writes before plan.json.
bool IsInterruptedRestore(const fs::path& dir) {
  const auto is_ours = [](const fs::directory_entry& entry) {
    const std::string name = entry.path().filename();
    const std::string stem = entry.path().stem();
    return name == "new.part" || name == "plan.json.part" ||
           (fnmatch("backup-[0-9][0-9][0-9][0-9][0-9]", stem.c_str(), 0) == 0 &&
            (name == stem || name == stem + ".part"));
  };
  std::error_code error;
  return dir.filename() == "restore" &&
         std::all_of(fs::directory_iterator(dir, error), fs::directory_iterator(), is_ours) &&
         !error;
}

// Ignores lost+found, which a newly created file system contains, and an interrupted restore.
bool IsEmpty(const std::string& dir) {
  std::error_code error;
  return std::all_of(fs::directory_iterator(dir, error), fs::directory_iterator(),
                     [](const fs::directory_entry& entry) {
                       return entry.path().filename() == "lost+found" ||
                              IsInterruptedRestore(entry.path());
                     });
}

uint64_t FrameBytesOf(const VerifiedChain& chain) {
  uint64_t bytes = 0;
  for (const BackupSource& source : chain.sources) bytes += source.info.frame_bytes;
  return bytes;
}

}  // namespace

std::string RestoreDirectory::NameOf(size_t index) { return fmt::format("backup-{:05}", index); }

absl::StatusOr<std::unique_ptr<RestoreDirectory>> RestoreDirectory::Make(
    const std::string& data_dir) {
  std::error_code error;
  if (fs::exists(data_dir, error) && !IsEmpty(data_dir)) {
    return absl::FailedPreconditionError(
        fmt::format("{} is not empty: restore into a new or empty directory", data_dir));
  }
  std::unique_ptr<RestoreDirectory> made(new RestoreDirectory(data_dir));
  for (fs::path dir = data_dir;
       !dir.empty() && fs::symlink_status(dir, error).type() == fs::file_type::not_found;
       dir = dir.parent_path()) {
    made->created_.push_back(dir);
  }
  for (const std::string& dir : {data_dir, made->dir_}) {
    fs::create_directories(dir, error);
    if (!error) fs::permissions(dir, fs::perms::owner_all, error);
    if (error)
      return absl::InternalError(fmt::format("cannot create {}: {}", dir, error.message()));
  }
  made->lock_ = base::OwnedFd(open(made->dir_.c_str(), O_RDONLY | O_CLOEXEC));
  const bool is_taken = flock(made->lock_.get(), LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK;
  if (is_taken || !IsEmpty(data_dir)) {
    made->is_kept_ = true;
    return absl::FailedPreconditionError(fmt::format("another restore is using {}", data_dir));
  }
  for (const fs::directory_entry& left : fs::directory_iterator(made->dir_, error))
    fs::remove(left.path(), error);
  return made;
}

RestoreDirectory::~RestoreDirectory() {
  if (is_kept_) return;
  std::error_code ignored;
  fs::remove_all(dir_, ignored);
  for (const fs::path& dir : created_) fs::remove(dir, ignored);
}

absl::Status RestoreDirectory::CheckRoom(const VerifiedChain& chain) const {
  const uint64_t available = AvailableBytes(dir_);
  uint64_t bytes = FrameBytesOf(chain);
  // Only a merge shows the exact size, which does not matter if all the files would fit.
  if (bytes > available && chain.sources.size() > 1) {
    const auto merged = MergeBackups(chain, [](std::string_view) { return absl::OkStatus(); });
    if (!merged.ok()) return merged.status();
    bytes = merged->bytes;
  }
  if (bytes <= available) return absl::OkStatus();
  return absl::ResourceExhaustedError(fmt::format(
      "the data of revision {} takes {} MiB, and the member needs {} MiB more, but the disk of {} "
      "has {} MiB free. Nothing was restored: make room, or give a --data-dir on another disk. "
      "If the file system compresses, you can pass --skip-room-check",
      chain.revision, MebibytesUp(bytes), kMemberRoomBytes >> 20, data_dir_, available >> 20));
}

absl::StatusOr<std::vector<FramesSummary>> RestoreDirectory::WriteBackup(const VerifiedChain& chain,
                                                                         bool checks_room) const {
  if (const BackupSource& piped = chain.sources.front(); piped.copy != nullptr) {
    absl::Status status = piped.copy->Truncate(piped.info.frame_bytes);
    if (status.ok()) status = piped.copy->Commit(backup_path());
    if (!status.ok()) return status;
    return std::vector<FramesSummary>{{piped.info.frame_bytes, piped.info.sha256}};
  }
  if (absl::Status status = checks_room ? CheckRoom(chain) : absl::OkStatus(); !status.ok())
    return status;
  // A member frees no part of several files before it has imported them all.
  const bool merges = 2 * FrameBytesOf(chain) + kMemberRoomBytes > AvailableBytes(dir_);
  std::vector<FramesSummary> files;
  for (size_t i = 0; i < (merges ? 1 : chain.sources.size()); ++i) {
    const auto file = DurableFile::Create(backup_path(i));
    if (!file.ok()) return file.status();
    const auto write = [&file](std::string_view bytes) { return (*file)->Write(bytes); };
    auto written = merges ? MergeBackups(chain, write) : CopyFrames(chain.sources[i], write);
    if (!written.ok()) return written.status();
    if (absl::Status status = (*file)->Commit(); !status.ok()) return status;
    files.push_back(*std::move(written));
  }
  return files;
}

absl::Status RestoreDirectory::WritePlan(const std::string& text) {
  std::error_code error;
  const std::string parent = base::DirectoryOf(fs::absolute(data_dir_, error).lexically_normal());
  for (const std::string& path : {data_dir_, parent}) {
    if (absl::Status status = SyncDirectory(path); !status.ok()) return status;
  }
  const auto file = DurableFile::Create(dir_ + "/plan.json");
  if (!file.ok()) return file.status();
  absl::Status status = (*file)->Write(text);
  if (status.ok()) status = (*file)->Commit();
  is_kept_ = status.ok();
  return status;
}

// This only warns, because the store may compress the data, and the directory can be moved.
void RestoreDirectory::WarnOfSmallDisk(std::ostream& err) const {
  std::error_code error;
  const uint64_t bytes = fs::file_size(backup_path(), error);
  if (error) return;
  const uint64_t needed = kMemberRoomBytes + (CanFreeParts(backup_path(), bytes) ? 0 : bytes);
  const uint64_t available = AvailableBytes(dir_);
  if (available >= needed) return;
  err << fmt::format(
      "holdfastctl: WARNING: the member may need {} MiB to import the backup, and its disk has {} "
      "MiB left. Before you start it, make room, or move {} to another disk and leave a symbolic "
      "link in its place\n",
      needed >> 20, available >> 20, dir_);
}

}  // namespace holdfast::ctl
