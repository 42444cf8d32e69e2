// DATA_DIR/restore, in which `snapshot restore` leaves the backup and the plan by which the member
// imports it (server/start/restore_import.h).
#pragma once

#include <filesystem>
#include <memory>
#include <ostream>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "base/file.h"
#include "ctl/backup/backup_merge.h"

namespace holdfast::ctl {

// The destructor removes everything that was created, unless WritePlan has succeeded.
class RestoreDirectory {
 public:
  // Returns the name of a backup file in the directory. The full backup has the index 0.
  static std::string NameOf(size_t index);

  // Creates and locks the directory, and removes what an interrupted restore has left in it.
  // Returns FailedPrecondition if `data_dir` contains anything else, or another restore is using
  // it.
  static absl::StatusOr<std::unique_ptr<RestoreDirectory>> Make(const std::string& data_dir);
  ~RestoreDirectory();
  RestoreDirectory(const RestoreDirectory&) = delete;
  RestoreDirectory& operator=(const RestoreDirectory&) = delete;

  // Copies the files if there is ample room, and otherwise merges them into one (decision 036).
  // If `checks_room`, it returns ResourceExhausted before it writes to a disk that is too small.
  absl::StatusOr<std::vector<FramesSummary>> WriteBackup(const VerifiedChain& chain,
                                                         bool checks_room) const;
  // The plan makes the restore take effect, so everything else is durable before it.
  absl::Status WritePlan(const std::string& text);
  // Prints a warning if the member may lack the room to import the backup.
  void WarnOfSmallDisk(std::ostream& err) const;

  std::string backup_path(size_t index = 0) const { return dir_ + "/" + NameOf(index); }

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
