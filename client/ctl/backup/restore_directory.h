// DATA_DIR/restore, in which `snapshot restore` leaves one full backup and the plan by which the
// member imports it (server/start/restore_import.h).
#pragma once

#include <filesystem>
#include <memory>
#include <ostream>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "base/file.h"
#include "client/ctl/backup/backup_merge.h"

namespace holdfast::ctl {

// The destructor removes everything that was created, unless WritePlan has succeeded.
class RestoreDirectory {
 public:
  static constexpr const char* kBackupName = "backup-00000";

  // Creates and locks the directory, and removes what an interrupted restore has left in it.
  // Returns FailedPrecondition if `data_dir` contains anything else, or another restore is using
  // it.
  static absl::StatusOr<std::unique_ptr<RestoreDirectory>> Make(const std::string& data_dir);
  ~RestoreDirectory();
  RestoreDirectory(const RestoreDirectory&) = delete;
  RestoreDirectory& operator=(const RestoreDirectory&) = delete;

  // Returns ResourceExhausted before it writes anything if the disk is too small.
  absl::StatusOr<FramesSummary> WriteBackup(const VerifiedChain& chain) const;
  // The plan makes the restore take effect, so everything else is durable before it.
  absl::Status WritePlan(const std::string& text);
  // Prints a warning if the member may lack the room to import the backup.
  void WarnOfSmallDisk(std::ostream& err) const;

  std::string backup_path() const { return dir_ + "/" + kBackupName; }

 private:
  explicit RestoreDirectory(std::string data_dir) : data_dir_(std::move(data_dir)) {}
  absl::Status CheckRoom(const VerifiedChain& chain) const;

  const std::string data_dir_;
  const std::string dir_ = data_dir_ + "/restore";
  std::vector<std::filesystem::path> created_;  // The data directory, and then its parents.
  bool is_kept_ = false;
  base::OwnedFd lock_;
};

}  // namespace holdfast::ctl
