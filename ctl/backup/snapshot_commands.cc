#include "ctl/backup/snapshot_commands.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <optional>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "base/strings.h"
#include "ctl/backup/backup_users.h"
#include "ctl/backup/snapshot_stream.h"
#include "ctl/common/json_fields.h"
#include "ctl/output/output.h"

namespace holdfast::ctl {
namespace {

using nlohmann::ordered_json;

std::string Hex(const std::string& bytes) { return absl::BytesToHexString(base::ToAbsl(bytes)); }

std::string BackupTimeText(int64_t unix_ms) {
  if (unix_ms == 0) return "unknown";
  return absl::FormatTime(absl::RFC3339_sec, absl::FromUnixMillis(unix_ms), absl::UTCTimeZone());
}

const absl::Status& CutOff() {
  static const auto* const status = new absl::Status(
      absl::DataLossError("the backup is truncated: the server sent no SHA-256 at its end"));
  return *status;
}

// What a backup is written to as it comes, because nothing can be put in its place: a pipe, a
// device, standard output.
struct Stream {
  int fd = -1;
  bool is_output = false;  // results that are no backup must go elsewhere
};

// nullopt: `path` is a plain file, or will be one.
absl::StatusOr<std::optional<Stream>> OpenStream(const std::string& path) {
  struct stat there = {}, output = {};
  const bool exists = path != "-" && stat(path.c_str(), &there) == 0;
  // /dev/stdout, and whatever else leads there.
  const bool is_output =
      path == "-" || (exists && fstat(STDOUT_FILENO, &output) == 0 &&
                      there.st_dev == output.st_dev && there.st_ino == output.st_ino);
  if (!is_output && (!exists || S_ISREG(there.st_mode))) return std::nullopt;
  if (!is_output && S_ISDIR(there.st_mode)) {
    return absl::InvalidArgumentError(base::ToAbsl(path + " is a directory: name a file in it"));
  }
  if (!is_output && S_ISBLK(there.st_mode)) {
    return absl::InvalidArgumentError(base::ToAbsl(
        path +
        " is a block device, on which the end of a backup could not be found again: name a file"));
  }
  const int fd = is_output ? fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0)
                           : open(path.c_str(), O_WRONLY | O_CLOEXEC);
  if (fd < 0) {
    return absl::InternalError(
        base::ToAbsl(fmt::format("cannot open {}: {}", path, std::strerror(errno))));
  }
  if (isatty(fd) == 1) {
    close(fd);
    return absl::InvalidArgumentError(
        "cannot write a backup to a terminal: name a file, or use a pipe");
  }
  return Stream{fd, is_output};
}

// Verified while it goes through: whoever reads it has it by then, but not without a word.
absl::StatusOr<BackupInfo> PassOn(Remote& remote, int fd, const std::string& path,
                                  std::string* warning) {
  absl::StatusOr<BackupInfo> info;
  const absl::Status taken = TakeNewestSnapshot(remote, warning, [&](SnapshotStream& backup) {
    bool begun = false;
    info = ReadBackup([&](char* out, size_t n) -> absl::StatusOr<size_t> {
      const absl::StatusOr<size_t> got = backup.Read(out, n);
      if (!got.ok()) return got.status();
      begun |= *got > 0;
      if (absl::Status status = WriteAll(fd, path, {out, *got}); !status.ok()) return status;
      return *got;
    });
    if (info.ok() && !info->had_hash) info = CutOff();
    return begun ? absl::OkStatus() : info.status();  // What was written cannot be taken back.
  });
  if (!taken.ok()) return taken;
  if (info.ok()) return info;
  return absl::Status(info.status().code(),
                      fmt::format("{}; the data already written to {} is not a usable backup",
                                  base::Message(info.status()), path));
}

ordered_json ToJson(const BackupInfo& info) {
  const int64_t unix_ms = info.header.wall_time_unix_ms();
  ordered_json out = {{"hash", Hex(info.sha256)},
                      {"revision", info.header.revision()},
                      {"afterRevision", info.header.after_revision()},
                      {"compactRevision", info.header.compact_revision()},
                      {"totalKey", info.counts.records},
                      {"totalEvents", info.counts.events},
                      {"totalLeases", info.counts.leases},
                      {"totalSize", info.file_bytes},
                      {"clusterId", fmt::format("{:x}", info.header.cluster_id())},
                      {"incarnation", fmt::format("{:x}", info.header.incarnation())},
                      {"time", BackupTimeText(unix_ms)},
                      {"version", info.header.version()},
                      {"hashChecked", info.had_hash}};
  SetIdHex(out, "cluster_id", info.header.cluster_id());
  SetIdHex(out, "incarnation", info.header.incarnation());
  out["time_unix_ms"] = unix_ms == 0 ? ordered_json(nullptr) : ordered_json(unix_ms);
  AddSnakeCase(out);
  return out;
}

std::vector<std::vector<std::string>> ToRows(const BackupInfo& info) {
  const auto& header = info.header;
  std::vector<std::vector<std::string>> rows = {
      {"HASH", "REVISION", "TOTAL KEYS", "LEASES", "TOTAL SIZE", "CLUSTER", "INCARNATION", "TIME",
       "VERSION"},
      {Hex(info.sha256).substr(0, 16), fmt::format("{}", header.revision()),
       fmt::format("{}", header.after_revision() == 0 ? info.counts.records : info.counts.events),
       fmt::format("{}", info.counts.leases), fmt::format("{}", info.file_bytes),
       fmt::format("{:x}", header.cluster_id()), fmt::format("{:x}", header.incarnation()),
       BackupTimeText(header.wall_time_unix_ms()), header.version()}};
  // A backup of format 1 keeps the columns that scripts know.
  if (const auto& auth = info.auth) {
    rows[0].insert(rows[0].end(), {"USERS", "ROLES", "AUTH"});
    rows[1].insert(rows[1].end(), {fmt::to_string(auth->users), fmt::to_string(auth->roles),
                                   auth->enabled ? "on" : "off"});
  }
  return rows;
}

}  // namespace

absl::StatusOr<SavedBackup> SaveBackup(Remote& remote, const std::string& path,
                                       std::string* warning) {
  SavedBackup saved;
  absl::Status disk;
  const auto save = [&](SnapshotStream& backup) {
    auto file = DurableFile::Create(path);
    disk = file.status();
    if (!disk.ok()) return absl::OkStatus();  // No other endpoint would help.
    auto info = ReadBackup([&](char* out, size_t n) -> absl::StatusOr<size_t> {
      const absl::StatusOr<size_t> got = backup.Read(out, n);
      if (got.ok()) disk = (*file)->Write({out, *got});
      return disk.ok() ? got : disk;
    });
    if (!disk.ok()) return absl::OkStatus();
    if (!info.ok()) return info.status();
    if (!info->had_hash) return CutOff();
    saved = {*std::move(file), *std::move(info)};
    return absl::OkStatus();
  };
  const absl::Status taken = warning != nullptr ? TakeNewestSnapshot(remote, warning, save)
                                                : TakeCurrentSnapshot(remote, {}, save);
  if (!taken.ok()) return taken;
  if (!disk.ok()) return disk;
  return saved;
}

ExitCode SnapshotSave(const Common& common, const std::string& path, Io io) {
  if (path.empty())
    return Complain(absl::InvalidArgumentError("the name of the file is empty"), io.err);
  const auto remote =
      Remote::Open(common.endpoints, common.timeout, common.tls, common.credentials);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  const auto stream = OpenStream(path);
  if (!stream.ok()) return Complain(stream.status(), io.err);
  std::string warning;
  BackupInfo info;
  if (stream->has_value()) {
    const auto passed =
        PassOn(**remote, (*stream)->fd, path == "-" ? "standard output" : path, &warning);
    // Also here a plain file may be behind it; a pipe has no disk.
    const bool synced = fsync((*stream)->fd) == 0 || errno == EINVAL || errno == EROFS;
    const absl::Status closed = close((*stream)->fd) == 0 && synced
                                    ? absl::OkStatus()
                                    : absl::InternalError("cannot sync the backup to disk");
    if (!passed.ok()) return Complain(passed.status(), io.err);
    if (!closed.ok()) return Complain(closed, io.err);
    info = *passed;
  } else {
    const auto saved = SaveBackup(**remote, path, &warning);
    if (!saved.ok()) return Complain(saved.status(), io.err);
    if (absl::Status status = saved->file->Commit(); !status.ok()) return Complain(status, io.err);
    info = saved->info;
  }
  if (!warning.empty()) io.err << "holdfastctl: WARNING: " << warning << "\n";
  std::ostream& out = stream->has_value() && (*stream)->is_output ? io.err : io.out;
  if (common.json) {
    ordered_json json = ToJson(info);
    json["path"] = path;
    json["current"] = warning.empty();
    AddAuthFields(json, info.auth);
    out << json.dump(-1, ' ', false, ordered_json::error_handler_t::replace) << "\n";
  } else {
    out << "Snapshot saved at " << (path == "-" ? "standard output" : path) << "\n";
  }
  return kOk;
}

ExitCode SnapshotStatus(const Common& common, const std::string& path, TableStyle style, Io io) {
  const auto info = ReadBackup(path);
  if (!info.ok()) return Complain(info.status(), io.err);
  if (common.json) {
    ordered_json json = ToJson(*info);
    AddAuthFields(json, info->auth);
    io.out << JsonLine(json);
  } else if (style == TableStyle::kTable) {
    io.out << FramedTable(ToRows(*info));
  } else {
    io.out << fmt::format("{}\n", fmt::join(ToRows(*info)[1], ", "));
  }
  return kOk;
}

}  // namespace holdfast::ctl
