// Reads and verifies the files of a restore: one full backup, and the increments that continue it.
//
// Memory: one frame, the leases, and the users and roles.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "ctl/backup/backup_file.h"
#include "ctl/backup/restore_point.h"

namespace holdfast::ctl {

struct BackupSource {
  std::string path;
  BackupInfo info;
  std::unique_ptr<DurableFile> copy = nullptr;  // Set if the source can be read only once.
};

struct VerifiedChain {
  std::vector<BackupSource> sources;
  int64_t revision = 0;  // The one to restore.
  bool has_accounts = false;
  // What the keys have used up to that revision, even if a later increment has deleted them.
  bool had_attributes = false;
  std::set<std::pair<std::string, std::string>> rule_records;
  // The leases that may have existed at that revision, and the newest users and roles.
  std::map<int64_t, int64_t> ttl_by_lease;
  std::vector<backup::v1::Frame> auth;
};

// A backup from a pipe is copied to a temporary file in `dir`. Returns DataLoss for a damaged file,
// and FailedPrecondition if the files do not contain the revision.
absl::StatusOr<VerifiedChain> VerifyChain(const RestoreChain& chain, const std::string& dir);

}  // namespace holdfast::ctl
