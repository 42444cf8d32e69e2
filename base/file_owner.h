// Preserves the owner, group and mode of a file that is replaced.
#pragma once

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <string>

namespace holdfast::base {

// Copies the owner, group and mode of the file `replaced` in `directory` to the new file `fd`. Does
// nothing unless `replaced` is a regular file. Returns false if any of them could not be preserved:
// only root can give a file to another user. `directory` is an open file descriptor.
inline bool KeepOwnerAndMode(int fd, int directory, const std::string& replaced) {
  struct stat old = {};
  if (fstatat(directory, replaced.c_str(), &old, 0) != 0 || !S_ISREG(old.st_mode)) return true;
  const bool keeps_both = fchown(fd, old.st_uid, old.st_gid) == 0;
  const bool keeps_group = keeps_both || fchown(fd, static_cast<uid_t>(-1), old.st_gid) == 0;
  // If the group changes, the new group gets only the permissions that all other users have.
  const mode_t as_others = (old.st_mode & (S_IRWXU | S_IRWXO)) | ((old.st_mode & S_IRWXO) << 3);
  return fchmod(fd, keeps_group ? old.st_mode & ACCESSPERMS : as_others) == 0 && keeps_both;
}

}  // namespace holdfast::base
