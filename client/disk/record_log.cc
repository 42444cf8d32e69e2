#include "client/disk/record_log.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>

#include <fmt/format.h>

#include "base/crc32c.h"
#include "client/disk/byte_codec.h"
#include "client/process/disk_file.h"

namespace holdfast::internal {
namespace {

void AddLogRecord(std::string_view record, ByteEncoder& out) {
  out.U32(static_cast<uint32_t>(record.size()));
  out.U32(base::Crc32c(record));
  out.Raw(record);
}

// The search behind a bad record checksums at most this many bytes.
constexpr size_t kSearchedBytesMax = size_t{1} << 30;

// Fills `bytes` from `offset` on. It is shorter if the file ends before `size` bytes.
absl::Status ReadAt(const Fd& fd, const std::string& path, uint64_t offset, size_t size,
                    std::string* bytes) {
  bytes->resize(size);
  const ssize_t read = pread(fd.get(), bytes->data(), size, static_cast<off_t>(offset));
  if (read < 0) return DiskError("read", path, errno);
  bytes->resize(static_cast<size_t>(read));
  return absl::OkStatus();
}

// The length of a bad record may be wrong, so the next one can begin at any byte. Also returns true
// if the search is given up.
bool MayHaveWholeRecord(std::string_view bytes) {
  size_t searched = 0;
  for (; bytes.size() > RecordLog::kHeadBytes; bytes.remove_prefix(1)) {
    ByteDecoder in(bytes);
    const uint32_t size = in.U32();
    const uint32_t crc = in.U32();
    const std::string_view record = in.Raw(size);
    searched += record.size();
    if (searched > kSearchedBytesMax || (!record.empty() && base::Crc32c(record) == crc))
      return true;
  }
  return false;
}

}  // namespace

absl::StatusOr<RecordLog::End> RecordLog::Scan(
    uint64_t offset, absl::FunctionRef<bool(std::string_view)> visit) const {
  const absl::StatusOr<Fd> fd = OpenFile(path_, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
  if (absl::IsNotFound(fd.status())) return End{.intact = offset == 0};
  if (!fd.ok()) return fd.status();
  struct stat info = {};
  if (fstat(fd->get(), &info) != 0) return DiskError("read", path_, errno);
  const auto end = static_cast<uint64_t>(info.st_size);
  // Processes that append at the same moment may exceed the limit together.
  if (end > 2 * bytes_max_) return DiskError("read", path_, EFBIG);
  std::string bytes;
  while (offset < end) {
    if (absl::Status status = ReadAt(*fd, path_, offset, kHeadBytes, &bytes); !status.ok())
      return status;
    ByteDecoder head(bytes);
    const uint32_t size = head.U32();
    const uint32_t crc = head.U32();
    const uint64_t next = offset + kHeadBytes + size;
    // After a power failure, a part that was not written yet may read as zeros.
    if (!head.ok() || size == 0 || next > end) return End{.intact = false};
    if (absl::Status status = ReadAt(*fd, path_, next - size, size, &bytes); !status.ok())
      return status;
    if (base::Crc32c(bytes) != crc) {
      if (absl::Status status = ReadAt(*fd, path_, next, end - next, &bytes); !status.ok())
        return status;
      return End{.intact = false, .damaged = MayHaveWholeRecord(bytes)};
    }
    if (!visit(bytes)) return End{.intact = false, .damaged = true};
    offset = next;
  }
  return End{.intact = offset == end};
}

absl::StatusOr<RecordLog::Content> RecordLog::Read() const {
  std::vector<std::string> records;
  const absl::StatusOr<End> end = Scan(0, [&records](std::string_view record) {
    records.emplace_back(record);
    return true;
  });
  if (!end.ok()) return end.status();
  return Content{.records = std::move(records), .intact = end->intact, .damaged = end->damaged};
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
  if (records.empty()) return Remove();
  base::AtomicFileOptions options = LibraryFileOptions();
  options.is_durable = false;
  auto file = base::AtomicFile::Create(path_ + ".part", std::move(options));
  if (!file.ok()) return file.status();
  GiveToService(file->fd(), path_);
  ByteEncoder out;
  for (const std::string& record : records) AddLogRecord(record, out);
  const absl::Status status = file->Append(out.bytes());
  return status.ok() ? file->Commit(path_) : status;
}

absl::Status RecordLog::Remove() const {
  unlink((path_ + ".part").c_str());
  if (unlink(path_.c_str()) == 0 || errno == ENOENT) return absl::OkStatus();
  return DiskError("remove", path_, errno);
}

absl::Status RecordLog::Sync() const {
  const absl::StatusOr<Fd> fd = OpenFile(path_, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
  absl::Status status = fd.ok() ? base::SyncFile(fd->get(), path_, DiskError) : fd.status();
  if (!status.ok() && !absl::IsNotFound(status)) return status;
  return SyncDirectory(base::DirectoryOf(path_));
}

}  // namespace holdfast::internal
