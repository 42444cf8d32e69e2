#include "client/disk/write_turn.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>

#include "client/process/disk_file.h"

namespace holdfast::internal {

absl::StatusOr<Fd> WriteTurn::TryLock() {
  absl::StatusOr<Fd> fd = OpenFile(place_.PathOf("lock"), O_RDWR | O_CREAT);
  if (!fd.ok()) return fd;
  had_lock_file_ = true;
  // Some file systems have no locks.
  const bool is_locked_by_other = flock(fd->get(), LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK;
  if (is_locked_by_other && !was_locked_by_other_) waits_until_ = Now() + kPatience;
  was_locked_by_other_ = is_locked_by_other;
  if (is_locked_by_other) return Fd();
  return fd;
}

bool WriteTurn::IsLockFileRemoved() {
  const bool exists = access(place_.PathOf("lock").c_str(), F_OK) == 0 || errno != ENOENT;
  return std::exchange(had_lock_file_, exists) && !exists;
}

bool WriteTurn::IsAnotherWriting(const std::vector<std::string>& parts) {
  uint64_t bytes = 0;
  for (const std::string& name : parts) {
    struct stat part = {};
    if (lstat((place_.dir + "/" + name).c_str(), &part) == 0)
      bytes += static_cast<uint64_t>(part.st_size);
  }
  if (bytes != std::exchange(part_bytes_, bytes) && bytes > 0) waits_until_ = Now() + kPatience;
  return Now() < waits_until_;
}

}  // namespace holdfast::internal
