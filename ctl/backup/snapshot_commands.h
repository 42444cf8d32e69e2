// holdfastctl snapshot save | status | restore.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "ctl/backup/backup_file.h"
#include "ctl/backup/restore_point.h"
#include "ctl/common/commands.h"
#include "ctl/remote/remote.h"

namespace holdfast::ctl {

// As etcd recommends for --bump-revision: raises the revision so far that no client of the old
// cluster can have seen more.
inline constexpr int64_t kDefaultBumpRevision = 1'000'000'000;

struct RestoreArgs {
  std::string source;  // a file, or a directory of `holdfastctl backup`
  std::string data_dir;
  std::string name = "default";
  std::string initial_cluster = "default=http://localhost:2380";
  std::string initial_cluster_token = "etcd-cluster";
  std::string initial_advertise_peer_urls = "http://localhost:2380";
  RestorePoint point;
  int64_t bump_revision = kDefaultBumpRevision;
  bool revision_from_clock = true;  // False if the bump is to be exact.
  bool mark_compacted = true;       // always done: a backup has no history
  bool without_users = false;
  std::string root_password_file;  // empty: root stays as the backup has it
  // Exactly one of these two is required.
  bool replace_source = false;
  bool copy = false;
  bool skip_room_check = false;
  bool is_drill = false;  // No service will use it, so revocations need no warning.
};

struct DrillArgs {
  std::string server;  // The holdfastd to run. Empty: the one beside this program, or in PATH.
  std::string work_dir = "/var/tmp";
  std::string command;  // A shell command to run against the copy.
};

enum class TableStyle { kSimple, kTable };

// Streams a whole backup from one endpoint into `file`, and verifies it there; the caller commits.
// Tries the endpoints in turn. `file` is begun anew for each, hence the path. Without
// `warning`, the member must be current. With it, see TakeNewestSnapshot.
struct SavedBackup {
  std::unique_ptr<DurableFile> file;
  BackupInfo info;
};
absl::StatusOr<SavedBackup> SaveBackup(Remote& remote, const std::string& path,
                                       std::string* warning = nullptr);

ExitCode SnapshotSave(const Common& common, const std::string& path, Io io);
ExitCode SnapshotStatus(const Common& common, const std::string& path, TableStyle style, Io io);
// Chooses the files for the source and the point of `args`.
absl::StatusOr<RestoreChain> ChainOfSource(const RestoreArgs& args, Io io);
// `files` receives the paths of a full backup and its increments that have the restored data.
ExitCode SnapshotRestore(const Common& common, const RestoreArgs& args, Io io,
                         std::vector<std::string>* files = nullptr);
// Uses the source and the point of `restore`.
ExitCode SnapshotDrill(const Common& common, const RestoreArgs& restore, const DrillArgs& args,
                       Io io);

}  // namespace holdfast::ctl
