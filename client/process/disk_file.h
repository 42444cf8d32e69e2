// The few file operations of a cache directory.
//
// Errors: ResourceExhausted: the disk or a quota is full; PermissionDenied: the directory is not
// ours to write, or read-only; NotFound: no such file; Internal: anything else. Texts name the path
// and say what to do.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/atomic_file.h"
#include "base/file.h"
#include "client/process/descriptor.h"

namespace holdfast::internal {

using base::DiskError;

// With all above it; those made get mode 0700.
absl::Status MakeDirectories(const std::string& path);
// Unlike base::SyncDirectory, it leaves no descriptor in a child that is forked during the fsync.
absl::Status SyncDirectory(const std::string& path);
// Mode 0600, close on exec; and its locks are this process's alone (client/process/descriptor.h).
// A file that it creates goes through GiveToService.
absl::StatusOr<Fd> OpenFile(const std::string& path, int flags);
// If root runs a service once, its files must not lock the service's user out of the cache. This
// gives `fd`, which was just created at `path`, to the user who owns both the directory and the
// lock file of that prefix. It does nothing unless this process is root.
void GiveToService(int fd, const std::string& path);

// Returns the options for a base::AtomicFile that leaves no descriptor in a forked child.
base::AtomicFileOptions LibraryFileOptions();
// Returns `start` with a random ending, as a temporary name that no other process uses.
std::string UniqueName(std::string_view start);

}  // namespace holdfast::internal
