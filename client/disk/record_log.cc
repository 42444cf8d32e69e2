#include "client/disk/record_log.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>

#include <fmt/format.h>

#include "base/crc32c.h"
#include "client/disk/byte_codec.h"
#include "client/disk/disk_file.h"

namespace holdfast::internal {
namespace {

void AddLogRecord(std::string_view record, ByteEncoder& out) {
  out.U32(static_cast<uint32_t>(record.size()));
  out.U32(base::Crc32c(record));
  out.Raw(record);
}

}  // namespace

absl::StatusOr<RecordLog::Content> RecordLog::Read(uint64_t offset) const {
  const absl::StatusOr<Fd> fd = OpenFile(path_, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
  if (absl::IsNotFound(fd.status())) return Content{.records = {}, .intact = offset == 0};
  if (!fd.ok()) return fd.status();
  struct stat info = {};
  if (fstat(fd->get(), &info) != 0 ||
      (offset > 0 && lseek(fd->get(), static_cast<off_t>(offset), SEEK_SET) < 0)) {
    return DiskError("read", path_, errno);
  }
  // Processes that append at the same moment may exceed the limit together.
  const auto bytes = base::ReadAll(fd->get(), path_, 2 * bytes_max_, DiskError);
  if (!bytes.ok()) return bytes.status();
  Content content;
  content.intact = std::cmp_less_equal(offset, info.st_size);
  for (ByteDecoder in(*bytes); content.intact && !in.at_end();) {
    const uint32_t size = in.U32();
    const uint32_t crc = in.U32();
    const std::string_view record = in.Raw(size);
    content.intact = in.ok() && size > 0 && base::Crc32c(record) == crc;
    if (content.intact) content.records.emplace_back(record);
    // After a power failure, a tail that was not written yet may read as zeros.
    content.damaged = !content.intact && in.ok() && size > 0 && !in.at_end();
  }
  return content;
}

absl::Status RecordLog::Append(std::string_view record) const {
  const auto fd = OpenFile(path_, O_WRONLY | O_CREAT | O_APPEND | O_NOFOLLOW | O_NONBLOCK);
  if (!fd.ok()) return fd.status();
  struct stat info = {};
  if (fstat(fd->get(), &info) != 0) return DiskError("write", path_, errno);
  if (static_cast<size_t>(info.st_size) + record.size() > bytes_max_) {
    return absl::ResourceExhaustedError(
        fmt::format("{} would exceed {} MiB", path_, bytes_max_ >> 20));
  }
  ByteEncoder out;
  AddLogRecord(record, out);
  return base::WriteAll(fd->get(), path_, out.bytes(), DiskError);
}

absl::Status RecordLog::Replace(const std::vector<std::string>& records) const {
  return records.empty() ? Remove() : Rewrite([&records] { return records; });
}

absl::Status RecordLog::Rewrite(
    absl::FunctionRef<std::optional<std::vector<std::string>>()> choose) const {
  base::AtomicFileOptions options = LibraryFileOptions();
  options.is_durable = false;
  auto file = base::AtomicFile::Create(path_ + ".part", std::move(options));
  if (!file.ok()) return file.status();
  GiveToService(file->fd(), path_);
  const std::optional<std::vector<std::string>> records = choose();
  if (!records.has_value()) return absl::OkStatus();
  ByteEncoder out;
  for (const std::string& record : *records) AddLogRecord(record, out);
  const absl::Status status = file->Append(out.bytes());
  return status.ok() ? file->Commit(path_) : status;
}

void RecordLog::StopRewrites() const { unlink((path_ + ".part").c_str()); }

absl::Status RecordLog::Remove() const {
  StopRewrites();
  if (unlink(path_.c_str()) == 0 || errno == ENOENT) return absl::OkStatus();
  return DiskError("remove", path_, errno);
}

void RecordLog::Invalidate() const {
  const std::string part = path_ + ".part";
  unlink(part.c_str());
  if (symlink("outdated", part.c_str()) == 0 && rename(part.c_str(), path_.c_str()) != 0)
    unlink(part.c_str());
}

uint64_t RecordLog::Bytes() const {
  struct stat info = {};
  return lstat(path_.c_str(), &info) == 0 ? static_cast<uint64_t>(info.st_size) : 0;
}

bool RecordLog::IsInvalidated() const {
  struct stat info = {};
  return lstat(path_.c_str(), &info) == 0 && S_ISLNK(info.st_mode);
}

bool RecordLog::IsForbidden() const {
  return absl::IsPermissionDenied(OpenFile(path_, O_RDONLY | O_NOFOLLOW | O_NONBLOCK).status());
}

absl::Status RecordLog::Sync() const {
  const absl::StatusOr<Fd> fd = OpenFile(path_, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
  absl::Status status = fd.ok() ? base::SyncFile(fd->get(), path_, DiskError) : fd.status();
  if (!status.ok() && !absl::IsNotFound(status)) return status;
  return SyncDirectory(base::DirectoryOf(path_));
}

}  // namespace holdfast::internal
