#include "client/disk/log_file.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "base/crc32c.h"
#include "client/disk/byte_codec.h"
#include "client/process/disk_file.h"

namespace holdfast::internal {
namespace {

constexpr size_t kLogReadBytes = size_t{128} << 10;

std::string Framed(uint64_t tag, std::string_view record) {
  ByteEncoder out;
  out.U64(tag);
  out.U32(static_cast<uint32_t>(record.size()));
  out.U32(base::Crc32c(record));
  out.Raw(record);
  return out.Take();
}

// Reads a file forward, in large pieces.
class ReadWindow {
 public:
  ReadWindow(int fd, uint64_t end) : fd_(fd), end_(end) {}

  // Returns at least `size` bytes from `offset` on, or none after an error.
  std::string_view At(uint64_t offset, size_t size) {
    if (offset + size > begin_ + bytes_.size()) {
      begin_ = offset;
      bytes_.resize(std::min<uint64_t>(std::max(size, kLogReadBytes), end_ - offset));
      const ssize_t read = pread(fd_, bytes_.data(), bytes_.size(), static_cast<off_t>(offset));
      if (std::cmp_not_equal(read, bytes_.size())) error_ = read < 0 ? errno : EIO;
    }
    return error_ == 0 ? std::string_view(bytes_).substr(offset - begin_) : std::string_view();
  }
  int error() const { return error_; }

 private:
  const int fd_;
  const uint64_t end_;
  uint64_t begin_ = 0;
  std::string bytes_;
  int error_ = 0;
};

}  // namespace

absl::StatusOr<LogFile> LogFile::Open(std::string path, bool create) {
  constexpr int kFlags = O_NOFOLLOW | O_NONBLOCK;
  absl::StatusOr<Fd> fd = OpenFile(path, kFlags | O_RDWR | O_APPEND | (create ? O_CREAT : 0));
  absl::Status why_read_only = fd.status();
  if (absl::IsPermissionDenied(why_read_only) && !create) fd = OpenFile(path, kFlags | O_RDONLY);
  if (!fd.ok()) return fd.status();
  return LogFile(std::move(path), *std::move(fd), std::move(why_read_only));
}

absl::Status LogFile::Scan(uint64_t tag, uint64_t offset, Visitor visit) const {
  struct stat info = {};
  if (fstat(fd_.get(), &info) != 0) return DiskError("read", path_, errno);
  const auto end = static_cast<uint64_t>(info.st_size);
  ByteEncoder tag_bytes;
  tag_bytes.U64(tag);
  ReadWindow window(fd_.get(), end);
  while (offset + kHeadBytes <= end) {
    const std::string_view bytes = window.At(offset, kHeadBytes);
    if (bytes.empty()) break;
    // The end of the window may have the beginning of a tag.
    const size_t skipped = std::min(bytes.find(tag_bytes.bytes()), bytes.size() - sizeof(tag) + 1);
    offset += skipped;
    if (skipped > 0) continue;
    ByteDecoder head(bytes.substr(sizeof(tag)));
    const uint32_t size = head.U32();
    const uint32_t crc = head.U32();
    const bool is_complete = offset + kHeadBytes + size <= end;
    ByteDecoder whole(is_complete ? window.At(offset, kHeadBytes + size) : "");
    whole.Raw(kHeadBytes);
    const std::string_view record = whole.Raw(size);
    const bool is_valid = !record.empty() && base::Crc32c(record) == crc;
    if (is_valid && !visit(record, offset)) break;
    offset += is_valid ? kHeadBytes + size : 1;
  }
  return window.error() == 0 ? absl::OkStatus() : DiskError("read", path_, window.error());
}

absl::Status LogFile::Append(uint64_t tag, std::string_view record) const {
  if (!why_read_only_.ok()) return why_read_only_;
  return base::WriteAll(fd_.get(), path_, Framed(tag, record), DiskError);
}

// Opening the path again could give a later file of that name.
absl::Status LogFile::Overwrite(uint64_t offset, uint64_t tag, std::string_view record) const {
  if (!why_read_only_.ok()) return why_read_only_;
  const std::string bytes = Framed(tag, record);
  const bool is_written =
      fcntl(fd_.get(), F_SETFL, 0) == 0 &&
      pwrite(fd_.get(), bytes.data(), bytes.size(), static_cast<off_t>(offset)) >= 0;
  const absl::Status status = is_written ? absl::OkStatus() : DiskError("write", path_, errno);
  return fcntl(fd_.get(), F_SETFL, O_APPEND) == 0 ? status : DiskError("write", path_, errno);
}

// The name also changes its meaning if the directory is moved away.
bool LogFile::IsGone() const {
  struct stat own = {};
  struct stat named = {};
  return fstat(fd_.get(), &own) != 0 || lstat(path_.c_str(), &named) != 0 ||
         own.st_ino != named.st_ino;
}

// Some file systems have no locks.
bool LogFile::TryLock() {
  is_locked_ = flock(fd_.get(), LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK;
  return is_locked_;
}

void LogFile::Unlock() {
  if (std::exchange(is_locked_, false)) flock(fd_.get(), LOCK_UN);
}

}  // namespace holdfast::internal
