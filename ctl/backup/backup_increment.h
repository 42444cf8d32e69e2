// Writes an incremental backup from a running cluster.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "ctl/backup/backup_users.h"
#include "ctl/backup/snapshot_commands.h"

namespace holdfast::ctl {

// Saves and verifies all changes after the backup with the header `previous`. The caller commits
// the file. `header` gives the last revision, its epoch and the time. FailedPrecondition,
// OutOfRange and Unknown mean that only a full backup can continue.
absl::StatusOr<SavedBackup> SaveIncrement(Remote& remote, const std::string& path,
                                          const backup::v1::Header& previous,
                                          backup::v1::Header header, const AuthPart& auth);

}  // namespace holdfast::ctl
