// The agent's own two files beside the library's copies: the lock that makes the directory one
// agent's, and the rings that an orderly stop leaves for the next start (Agent H3).
// A disk that fails takes nothing from an agent but these. Threads: one.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "base/child.h"
#include "holdfast/agent.pb.h"

namespace holdfast::agent {

class Directory {
 public:
  // An empty `path`: there is none. `inherited`: a predecessor's lock, maybe of another directory.
  // FailedPrecondition: another agent has it.
  static absl::StatusOr<Directory> Claim(const std::string& path, base::OwnedFd inherited);

  // Invalid: the directory cannot be written.
  const base::OwnedFd& lock() const { return lock_; }
  // For the text that another agent gives.
  void SignLock() const;
  // A successor has it too.
  void LetGo() { lock_ = base::OwnedFd(); }

  void LeaveRings(const v1::AgentEstate& estate) const;
  // Empty if there are none that can be read. The file is gone afterwards.
  v1::AgentEstate TakeRings() const;

 private:
  explicit Directory(std::string path) : path_(std::move(path)) {}

  std::string path_;
  base::OwnedFd lock_;
};

}  // namespace holdfast::agent
