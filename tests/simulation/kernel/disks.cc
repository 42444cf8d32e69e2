// Simulated disks. The files are real ones, in memory. The simulation adds the duration of a sync,
// the free space, and the effect of a power cut, which loses the later ones of each file's unsynced
// writes. Creating, renaming, truncating and removing a file are durable at once.
#include <dirent.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cstdarg>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/check.h"
#include "tests/simulation/kernel/descriptor.h"

namespace holdfast::simulation::kernel {
namespace {

constexpr uint64_t kDiskBytes = uint64_t{64} << 30;
constexpr uint64_t kDiskBlockBytes = 4096;
constexpr off_t kSectorBytes = 512;
constexpr uint64_t kFailOneIn = 4;

// The unsynced writes of one file, with the data that is needed to undo them.
struct UnsyncedFile {
  struct Write {
    uint64_t number;
    off_t offset;
    off_t length;
    off_t size_before;
    std::string bytes_before;
  };
  ~UnsyncedFile() { Real(SYS_close, fd); }

  const Host* host = nullptr;
  int fd = -1;  // A separate descriptor, which outlives the writer and is open for reading too.
  std::vector<Write> writes;
};

struct Disks {
  // The process that owns each real descriptor that came from open().
  std::vector<const Process*> owners = std::vector<const Process*>(kFirstSimulatedFd);
  // This is a vector and not a map, because the order of inode numbers differs between runs.
  std::vector<std::pair<ino_t, std::unique_ptr<UnsyncedFile>>> unsynced;
  uint64_t writes = 0;
};

Disks& TheDisks() {
  static auto* const disks = new Disks;
  return *disks;
}

const Process* OwnerOf(int fd) {
  return Simulating() && fd >= 0 && fd < kFirstSimulatedFd ? TheDisks().owners[fd] : nullptr;
}

void Disown(int fd) {
  if (OwnerOf(fd) != nullptr) TheDisks().owners[fd] = nullptr;
}

struct stat StatusOf(int fd) {
  struct stat status = {};
  Real(SYS_fstat, fd, &status);
  return status;
}

UnsyncedFile* FindUnsynced(ino_t inode) {
  const auto found = std::ranges::find_if(
      TheDisks().unsynced, [inode](const auto& entry) { return entry.first == inode; });
  return found == TheDisks().unsynced.end() ? nullptr : found->second.get();
}

void RecordWrite(const Host* host, int fd, size_t size, off_t offset) {
  const struct stat status = StatusOf(fd);
  UnsyncedFile* file = FindUnsynced(status.st_ino);
  if (file == nullptr) {
    file = TheDisks()
               .unsynced.emplace_back(status.st_ino, std::make_unique<UnsyncedFile>())
               .second.get();
    file->host = host;
    file->fd = Real(SYS_open, fmt::format("/proc/self/fd/{}", fd).c_str(), O_RDWR);
    CHECK(file->fd >= 0);
  }
  if (offset < 0) {
    const bool appends = (Real(SYS_fcntl, fd, F_GETFL) & O_APPEND) != 0;
    offset = appends ? status.st_size : Real(SYS_lseek, fd, 0, SEEK_CUR);
  }
  const auto length = static_cast<off_t>(size);
  std::string before(std::clamp<off_t>(status.st_size - offset, 0, length), '\0');
  if (!before.empty()) Real(SYS_pread64, file->fd, before.data(), before.size(), offset);
  file->writes.push_back({++TheDisks().writes, offset, length, status.st_size, std::move(before)});
}

void MakeDurable(int fd, uint64_t last_write) {
  UnsyncedFile* const file = FindUnsynced(StatusOf(fd).st_ino);
  if (file == nullptr) return;
  std::erase_if(file->writes, [&](const auto& write) { return write.number <= last_write; });
}

// Undoes the write, except for its first `kept` bytes.
void UndoWrite(const UnsyncedFile& file, const UnsyncedFile::Write& write, off_t kept) {
  const auto before = static_cast<off_t>(write.bytes_before.size());
  if (kept < before) {
    Real(SYS_pwrite64, file.fd, write.bytes_before.data() + kept, before - kept,
         write.offset + kept);
  }
  Real(SYS_ftruncate, file.fd, std::max(write.size_before, kept > 0 ? write.offset + kept : 0));
}

bool IsReadOnly() { return Simulating() && ThisProcess()->host->read_only; }

void CountFreeBytes(Host* host) {
  if (host->disk_bytes == 0) return;
  host->free_bytes = host->disk_bytes;
  for (const auto& entry : std::filesystem::recursive_directory_iterator(host->name)) {
    if (entry.is_regular_file()) host->free_bytes -= std::min(host->free_bytes, entry.file_size());
  }
}

// Returns false if the host's files cannot grow by so many bytes.
bool TakeSpace(Host* host, off_t bytes) {
  if (bytes <= 0) return true;
  if (host->disk_bytes == 0) return host->free_bytes > 0;
  if (std::cmp_less(host->free_bytes, bytes)) CountFreeBytes(host);
  if (std::cmp_less(host->free_bytes, bytes)) return false;
  host->free_bytes -= bytes;
  return true;
}

int SyncFile(int fd) {
  const Host* const host = ThisProcess()->host;
  const uint64_t last_write = TheDisks().writes;
  const absl::Duration time = host->sync_time * (0.5 + static_cast<double>(Random() % 100) / 100);
  Sleep(std::max(time, host->disk_stalled_until - Now()));
  if (host->fails_syncs && Random() % kFailOneIn == 0) return Fail(EIO);
  if (host->may_lose_power) MakeDurable(fd, last_write);
  return 0;
}

int Extend(int fd, off_t end) {
  if (StatusOf(fd).st_size >= end) return 0;
  if (!TakeSpace(ThisProcess()->host, end - StatusOf(fd).st_size)) return ENOSPC;
  return Real(SYS_ftruncate, fd, end) == 0 ? 0 : errno;
}

// Redirects paths in /proc and /sys/fs/cgroup, whose real contents differ between runs.
std::string SimulatedPath(const char* path) {
  const std::string_view name = path;
  if (Simulating() && name.starts_with("/sys/fs/cgroup/"))
    return ThisProcess()->host->name + std::strrchr(path, '/');
  if (!Simulating() || !name.starts_with("/proc/") || name.starts_with("/proc/self/cwd/"))
    return path;
  return ThisProcess()->host->name + (name.ends_with("/boot_id") ? "/boot_id" : "/missing");
}

int OpenFile(int directory, const char* path, int flags, mode_t mode) {
  if ((flags & O_ACCMODE) != O_RDONLY && IsReadOnly()) return Fail(EROFS);
  const int fd = Real(SYS_openat, directory, path, flags, mode);
  if (fd < 0 || !Simulating()) return fd;
  CHECK(fd < kFirstSimulatedFd);
  TheDisks().owners[fd] = ThisProcess();
  return fd;
}

}  // namespace

long WriteToFile(int fd, const void* bytes, size_t size, off_t offset) {
  Host* const host = OwnerOf(fd) != nullptr ? OwnerOf(fd)->host : nullptr;
  if (host != nullptr && host->read_only) return Fail(EROFS);
  if (host != nullptr && (host->free_bytes == 0 || host->disk_bytes != 0) &&
      !TakeSpace(host,
                 static_cast<off_t>(size) + (offset < 0 ? 0 : offset - StatusOf(fd).st_size))) {
    return Fail(ENOSPC);
  }
  if (host != nullptr && host->may_lose_power) RecordWrite(host, fd, size, offset);
  const long written =
      offset < 0 ? Real(SYS_write, fd, bytes, size) : Real(SYS_pwrite64, fd, bytes, size, offset);
  if (host != nullptr && !host->runs_member && written > 0) {
    // The disk cache orders some files by the time of their last write.
    timespec times[2] = {{0, UTIME_OMIT}, {}};
    clock_gettime(CLOCK_REALTIME, &times[1]);
    futimens(fd, times);
  }
  return written;
}

long CloseFile(int fd) {
  if (OwnerOf(fd) != nullptr && OwnerOf(fd)->host->may_lose_power) {
    std::erase_if(TheDisks().unsynced,
                  [](const auto& entry) { return entry.second->writes.empty(); });
  }
  Disown(fd);
  return Real(SYS_close, fd);
}

void CloseFilesOf(const Process* process) {
  for (int fd = 0; fd < kFirstSimulatedFd; ++fd) {
    if (TheDisks().owners[fd] == process) CloseFile(fd);
  }
}

void LoseUnsyncedWrites(const Host* host) {
  std::erase_if(TheDisks().unsynced, [host](const auto& entry) {
    const UnsyncedFile& file = *entry.second;
    if (file.host != host) return false;
    const size_t first_lost = Random() % (file.writes.size() + 1);
    for (size_t i = file.writes.size(); i-- > first_lost;) {
      const UnsyncedFile::Write& write = file.writes[i];
      const off_t torn_at = write.offset + static_cast<off_t>(Random() % (write.length + 1));
      const off_t kept = std::max<off_t>(0, torn_at / kSectorBytes * kSectorBytes - write.offset);
      UndoWrite(file, write, i == first_lost ? kept : 0);
    }
    return true;
  });
}

extern "C" {

int open(const char* path, int flags, ...) {
  va_list list;
  va_start(list, flags);
  const mode_t mode = va_arg(list, mode_t);
  va_end(list);
  return OpenFile(AT_FDCWD, path, flags, mode);
}

int openat(int directory, const char* path, int flags, ...) {
  va_list list;
  va_start(list, flags);
  const mode_t mode = va_arg(list, mode_t);
  va_end(list);
  return OpenFile(directory, path, flags, mode);
}

// The C library's version derives its file names from the real clock.
int mkostemp(char* pattern, int flags) {
  constexpr size_t kRandomLetters = 6;
  char* const letters = pattern + std::strlen(pattern) - kRandomLetters;
  std::generate_n(letters, kRandomLetters, [] { return static_cast<char>('a' + Random() % 26); });
  return OpenFile(AT_FDCWD, pattern, flags | O_RDWR | O_CREAT | O_EXCL, 0600);
}

FILE* fopen(const char* path, const char* mode) {
  static auto* const original = Original<FILE*(const char*, const char*)>("fopen");
  return original(SimulatedPath(path).c_str(), mode);
}
FILE* fopen64(const char* path, const char* mode) { return fopen(path, mode); }

// These two functions close a descriptor without calling close().
int fclose(FILE* file) {
  static auto* const original = Original<int(FILE*)>("fclose");
  Disown(fileno(file));
  return original(file);
}

int closedir(DIR* directory) {
  static auto* const original = Original<int(DIR*)>("closedir");
  Disown(dirfd(directory));
  return original(directory);
}

int mknod(const char* path, mode_t mode, dev_t device) noexcept {
  return IsReadOnly() ? Fail(EROFS) : Real(SYS_mknodat, AT_FDCWD, path, mode, device);
}
int unlinkat(int directory, const char* path, int flags) noexcept {
  return IsReadOnly() ? Fail(EROFS) : Real(SYS_unlinkat, directory, path, flags);
}
int unlink(const char* path) noexcept { return unlinkat(AT_FDCWD, path, 0); }
int remove(const char* path) noexcept {
  const int result = unlink(path);
  return result != 0 && errno == EISDIR ? rmdir(path) : result;
}
int rename(const char* from, const char* to) noexcept {
  return IsReadOnly() ? Fail(EROFS) : Real(SYS_rename, from, to);
}
int renameat(int from_directory, const char* from, int to_directory, const char* to) noexcept {
  return IsReadOnly() ? Fail(EROFS) : Real(SYS_renameat, from_directory, from, to_directory, to);
}

ssize_t pread(int fd, void* into, size_t size, off_t offset) {
  const Process* const owner = OwnerOf(fd);
  if (owner != nullptr && owner->host->fails_reads && Random() % kFailOneIn == 0) return Fail(EIO);
  return Real(SYS_pread64, fd, into, size, offset);
}

ssize_t pwrite(int fd, const void* bytes, size_t size, off_t offset) {
  return WriteToFile(fd, bytes, size, offset);
}

int ftruncate(int fd, off_t size) noexcept {
  if (IsReadOnly()) return Fail(EROFS);
  if (UnsyncedFile* const file =
          OwnerOf(fd) != nullptr ? FindUnsynced(StatusOf(fd).st_ino) : nullptr) {
    std::erase_if(file->writes, [size](const auto& write) { return write.offset >= size; });
    for (UnsyncedFile::Write& write : file->writes) {
      write.length = std::min(write.length, size - write.offset);
      write.size_before = std::min(write.size_before, size);
      write.bytes_before.resize(std::min<size_t>(write.bytes_before.size(), write.length));
    }
  }
  return Real(SYS_ftruncate, fd, size);
}

int fsync(int fd) { return Simulating() ? SyncFile(fd) : Real(SYS_fsync, fd); }
int fdatasync(int fd) { return fsync(fd); }
int sync_file_range(int, off64_t, off64_t, unsigned) { return 0; }

// Files stay sparse, because really reserving the log's segments would take most of a run's time.
int posix_fallocate(int fd, off_t offset, off_t length) { return Extend(fd, offset + length); }

int fallocate(int fd, int mode, off_t offset, off_t length) {
  const int error = mode == 0 ? Extend(fd, offset + length) : 0;
  return error == 0 ? 0 : Fail(error);
}

int statvfs(const char*, struct statvfs* disk) noexcept {
  Host* const host = ThisProcess()->host;
  CountFreeBytes(host);
  *disk = {};
  disk->f_bsize = disk->f_frsize = kDiskBlockBytes;
  disk->f_blocks = (host->disk_bytes != 0 ? host->disk_bytes : kDiskBytes) / kDiskBlockBytes;
  disk->f_bfree = disk->f_bavail = host->free_bytes / kDiskBlockBytes;
  return 0;
}

}  // extern "C"

}  // namespace holdfast::simulation::kernel
