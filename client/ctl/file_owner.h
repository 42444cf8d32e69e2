// A file that holdfastctl replaces keeps its owner, its group and its mode.
#pragma once

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <string>

namespace holdfast::ctl {

// Gives them to the new file `fd`, if `replaced` is a regular file in `directory`. Only root can
// give a file away, so this returns false if the owner or the group is not kept.
inline bool KeepOwnerAndMode(int fd, int directory, const std::string& replaced) {
  struct stat old = {};
  if (fstatat(directory, replaced.c_str(), &old, 0) != 0 || !S_ISREG(old.st_mode)) return true;
  const bool keeps_both = fchown(fd, old.st_uid, old.st_gid) == 0;
  const bool keeps_group = keeps_both || fchown(fd, static_cast<uid_t>(-1), old.st_gid) == 0;
  // Another group gets no more than everybody has.
  const mode_t as_others = (old.st_mode & (S_IRWXU | S_IRWXO)) | ((old.st_mode & S_IRWXO) << 3);
  return fchmod(fd, keeps_group ? old.st_mode & ACCESSPERMS : as_others) == 0 && keeps_both;
}

}  // namespace holdfast::ctl
