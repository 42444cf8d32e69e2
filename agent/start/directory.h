// Manages two files in the directory in which the agent caches its data: a lock that reserves the
// directory for one agent, and the event buffers (recent watch events) that a clean shutdown saves
// for the next start (Agent H3). If the disk fails, the agent loses only these and keeps running.
//
// This class is not thread-safe.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "base/child.h"
#include "holdfast/agent.pb.h"

namespace holdfast::agent {

class Directory {
 public:
  // Locks the directory at `path`. An empty `path` means that the agent has no directory.
  // `inherited` is the lock of the previous agent process, or invalid if there is none. It is
  // reused unless it belongs to another directory. Returns FailedPrecondition if another agent
  // holds the lock. Any other failure is only logged, and leaves lock() invalid.
  static absl::StatusOr<Directory> Acquire(const std::string& path, base::OwnedFd inherited);

  // The descriptor of the lock file. It is invalid if there is no directory, if the directory
  // cannot be written, and after CloseLock.
  const base::OwnedFd& lock() const { return lock_; }
  // Writes this process's pid into the lock file, for the error message of another agent that finds
  // it locked.
  void WritePid() const;
  // Closes this process's descriptor of the lock. After a graceful reload, the new process still
  // holds it.
  void CloseLock() { lock_ = base::OwnedFd(); }

  // Saves the event buffers in `state`. It does nothing without the lock, and only logs a failure.
  void SaveEventBuffers(const v1::AgentEstate& state) const;
  // Reads the saved event buffers and deletes their file. Returns an empty state if there are none
  // that can be read.
  v1::AgentEstate TakeEventBuffers() const;

 private:
  explicit Directory(std::string path) : path_(std::move(path)) {}

  std::string path_;
  base::OwnedFd lock_;
};

}  // namespace holdfast::agent
