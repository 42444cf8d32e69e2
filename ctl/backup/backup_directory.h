// A directory of backups: generations of one full backup and the increments that continue it.
//
//   DIR/g00001-full-000000004711.hfb
//   DIR/g00001-inc-000000004711-000000005000.hfb    events with 4711 < revision <= 5000
//   DIR/g00001-inc-000000005000-000000005000.hfb    users and roles changed, and no key
//   DIR/g00001-inc-000000005000-000000005000-1.hfb  and once more
//   DIR/g00002-full-000000006100.hfb                the next generation
//   DIR/LOCK                                        held by the one process that adds to it
//
// There is no manifest: a file has its name only once it is whole and synced (DurableFile), and its
// header says what it continues. So nothing can disagree with the files, and they may be copied
// one by one, in any order, by whatever tool. Generations are counted, because revisions alone do
// not tell which came later: they may go back with a new incarnation. The headers overrule the
// count where the files of several directories were mixed.
//
// A release that knows no users takes the first of those two for an increment, and refuses its
// format: so it restores no store without its locks.
//
// Threads: one at a time.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "ctl/backup/backup_file.h"
#include "ctl/common/commands.h"

namespace holdfast::ctl {

struct BackupFile {
  std::string path;
  int generation = 0;
  int64_t after = 0;  // 0: full
  int64_t revision = 0;
  int64_t repeat = 0;  // tells those of users alone at one revision apart

  backup::v1::Header header = {};  // Empty if it cannot be read.

  bool users_alone() const { return after == revision; }
  bool is_readable() const { return header.format() != 0; }
  int64_t unix_ms() const { return header.wall_time_unix_ms(); }
};

struct Generation {
  int number = 0;
  std::vector<BackupFile> files;  // a full one, then increments without a gap

  protocol::StoreId store() const { return StoreOf(files.front().header); }
  // Those of users alone do not count: they must not push old generations out.
  int64_t increments() const;
};

// A file that was once a backup of the directory, and that no restore can use.
struct StrayBackup {
  BackupFile file;
  std::string message;  // Its path, and the reason.
};

// Lists the generations by their names and headers, the oldest first. Files of other names are
// passed over. NotFound: there is no such directory.
absl::StatusOr<std::vector<Generation>> ListBackups(const std::string& dir,
                                                    std::vector<StrayBackup>* strays = nullptr);
std::string BackupName(int generation, int64_t after, int64_t revision, int64_t repeat = 0);

// Returns whether it is certain that neither store was restored or recovered from the other.
inline bool AreUnrelated(const protocol::StoreId& one, const protocol::StoreId& other) {
  return one.known() && other.known() &&
         protocol::Compare(one, other) == protocol::Lineage::kUnrelated;
}
// Returns whether `file` may have newer data than `other`.
bool MayBeNewer(const BackupFile& file, const BackupFile& other);
// Returns a sentence about the revisions of one store that lie between two files and that neither
// has, or "" if there are none.
std::string DescribeGap(const backup::v1::Header& last, const backup::v1::Header& next);

// Returns DataLoss unless the increment was made on top of the file with the header `previous`.
absl::Status CheckFollows(const BackupInfo& increment, const backup::v1::Header& previous);
// Reads the whole file at `index`, and checks it against its name and the file before it.
absl::StatusOr<BackupInfo> VerifyBackup(const Generation& generation, size_t index);
// Returns the users and roles that a restore of the whole generation would have.
absl::StatusOr<std::optional<AuthSummary>> AuthOf(const Generation& generation);

ExitCode BackupVerify(const Common& common, const std::string& dir, Io io);
ExitCode BackupList(const Common& common, const std::string& dir, Io io);

}  // namespace holdfast::ctl
