// Backup files on disk (api/holdfast/backup.proto over base/frames.h), read, verified and written.
//
//   FILE: frames, padded to a multiple of 512 bytes; SHA-256 of those (32 bytes, raw)
//
// That is also what `etcdctl snapshot save` makes of Maintenance.Snapshot. A file without the hash,
// as other tools may leave it, is accepted too: every frame has a CRC, and the end tells the
// counts.
//
// holdfastd reads backups by a reader of its own (server/start/backup_reader.h): client/ and
// server/ do not know each other, base/ knows no messages and api/ holds no code. What must not
// differ, the rules of a sound backup, is in protocol/backup_rules.h, under both.
//
// Threads: one at a time. Memory: one frame. Errors: DataLoss: not a sound backup;
// FailedPrecondition: of a newer format, or of another program; NotFound, ResourceExhausted (disk
// full), Internal: the file system.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/atomic_file.h"
#include "base/file.h"
#include "base/frames.h"
#include "client/process/termination.h"
#include "ctl/common/sha256.h"
#include "holdfast/backup.pb.h"
#include "protocol/backup_rules.h"
#include "protocol/store_id.h"

namespace holdfast::ctl {

// All of `bytes`; `path` is for the text of an error.
absl::Status WriteAll(int fd, const std::string& path, std::string_view bytes);

// A base::AtomicFile for an output that the user has named. It is written as NAME.part, and keeps
// the owner and mode of what it replaces. A symbolic link is followed, and stays.
class DurableFile {
 public:
  // Mode 0600. Replaces a NAME.part that is left of an earlier run, and fails if another process is
  // still writing it. SIGINT, SIGTERM and SIGHUP remove the file if they end this process.
  static absl::StatusOr<std::unique_ptr<DurableFile>> Create(const std::string& path);
  DurableFile(const DurableFile&) = delete;
  DurableFile& operator=(const DurableFile&) = delete;

  absl::Status Write(std::string_view bytes) { return file_.Append(bytes); }
  // What was written so far, to be read; it has no other name yet.
  const std::string& part_path() const { return file_.temporary(); }
  absl::Status Sync() { return file_.Sync(); }
  absl::Status Truncate(uint64_t bytes);
  // Sync, rename, sync of the directory. `path`: where to, in the same directory; the one given to
  // Create if empty. Replaces what is there.
  absl::Status Commit(const std::string& path = {});

 private:
  DurableFile(base::AtomicFile file, std::string path)
      : file_(std::move(file)), path_(std::move(path)) {}
  base::AtomicFile file_;
  const std::string path_;
  std::optional<internal::RemovedAtTermination> at_termination_{file_.temporary()};
};
absl::Status SyncDirectory(const std::string& path);

struct AuthSummary {
  bool enabled = false;
  uint64_t revision = 0;
  uint64_t users = 0;
  uint64_t roles = 0;
  std::string digest = {};  // of all users, roles and permissions
  friend bool operator==(const AuthSummary&, const AuthSummary&) = default;
};

// What a backup says, once all of it was found sound.
inline protocol::StoreId StoreOf(const backup::v1::Header& header) {
  return {header.cluster_id(), header.incarnation(), header.since_ms()};
}

struct BackupInfo {
  backup::v1::Header header;
  backup::v1::End end;
  protocol::BackupRules::Counts counts;
  std::optional<AuthSummary> auth;  // in format 2
  uint64_t frame_bytes = 0;         // without the hash
  uint64_t file_bytes = 0;
  std::string sha256;     // of the frames, 32 bytes
  bool had_hash = false;  // and it was right
};

// "-" (standard input), a pipe and a device are read once, from the beginning to the end.
bool IsStream(const std::string& path);
// The bytes at `path`, which is closed with the source.
absl::StatusOr<base::FrameReader::Source> OpenSource(const std::string& path);

// Reads all of it. `visit`, if given, gets every frame but the padding, before it is known whether
// the rest is sound; its error ends the reading. A terminal shows the progress, under the name
// `step` if that is given.
absl::StatusOr<BackupInfo> ReadBackup(
    const base::FrameReader::Source& source,
    const std::function<absl::Status(const backup::v1::Frame&)>& visit = {},
    uint64_t total_bytes = 0, std::string_view step = {});
absl::StatusOr<BackupInfo> ReadBackup(
    const std::string& path,
    const std::function<absl::Status(const backup::v1::Frame&)>& visit = {});
// Only the header, of a file that was verified when it was made.
absl::StatusOr<backup::v1::Header> ReadBackupHeader(const std::string& path);
// The same, as far as its users and roles reach.
absl::StatusOr<std::optional<AuthSummary>> ReadBackupAuth(const std::string& path);

// Writes a backup by the same rules.
class BackupWriter {
 public:
  BackupWriter(DurableFile* file, const backup::v1::Header& header);
  BackupWriter(base::FrameWriter::Sink sink, const backup::v1::Header& header);
  // Records, leases, revisions or auth.
  absl::Status Write(const backup::v1::Frame& frame);
  absl::Status WriteLeases(const std::map<int64_t, int64_t>& ttl_by_lease);
  // `end` with the counts, padding, hash. The file is not committed.
  absl::Status Finish(const backup::v1::End& end = {});
  // The same, but returns the hash instead of writing it.
  absl::StatusOr<std::string> FinishFrames(const backup::v1::End& end = {});
  uint64_t frame_bytes() const { return frames_.bytes(); }

 private:
  absl::Status Put(const backup::v1::Frame& frame);

  const base::FrameWriter::Sink sink_;
  Sha256 hash_;
  base::FrameWriter frames_;
  protocol::BackupRules rules_;
  backup::v1::Header header_;
  bool begun_ = false;
};

}  // namespace holdfast::ctl
