// CheckCopy is a copy of a prefix's files for the check command (Agent F2). It is in the directory
// for temporary files, where no program that reads the real files finds it. The disk cache would
// not do, because a check may run as its program's own user, who cannot enter that.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "base/file.h"
#include "protocol/key_files.h"

namespace holdfast::agent {

class CheckCopy {
 public:
  // Only this user, and the owner and the group of `access`, can enter the copy. The real directory
  // may be all that protects files with a wider mode.
  static absl::StatusOr<std::unique_ptr<CheckCopy>> Write(
      std::string_view prefix, const std::vector<key_files::KeyFile>& files,
      const key_files::FileAccess& access);
  // Removes the copies that killed agents of this user have left.
  static void RemoveAbandoned();

  // Removes the copy.
  ~CheckCopy();
  CheckCopy(const CheckCopy&) = delete;
  CheckCopy& operator=(const CheckCopy&) = delete;

  std::string directory() const { return holder_ + "/files"; }

 private:
  CheckCopy(std::string holder, base::OwnedFd lock)
      : holder_(std::move(holder)), lock_(std::move(lock)) {}

  const std::string holder_;  // The directory around the copy, which stays this user's.
  const base::OwnedFd lock_;  // It is locked while the copy is in use.
};

}  // namespace holdfast::agent
