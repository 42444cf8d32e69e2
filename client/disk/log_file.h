// A file of checksummed records, to which any number of processes append
// (docs/internals/disk-cache.md, "The log"). Each record begins with a tag, by which a reader finds
// it behind any bytes that are not a record. A torn record thus hides nothing.
//
// Only one thread at a time may use a LogFile. The errors are those of disk_file.h.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "client/process/descriptor.h"

namespace holdfast::internal {

class LogFile {
 public:
  static constexpr size_t kHeadBytes = 16;  // The bytes in front of each record.

  // A file on a read-only disk is opened for reading, and the writes then fail.
  static absl::StatusOr<LogFile> Open(std::string path, bool create);

  // Visits the whole records with this tag from `offset` on, until `visit` returns false. It also
  // receives the offset of the record's head.
  using Visitor = absl::FunctionRef<bool(std::string_view record, uint64_t offset)>;
  absl::Status Scan(uint64_t tag, uint64_t offset, Visitor visit) const;
  // These make one call of the system, and do not sync. Overwrite replaces a record of equal size.
  absl::Status Append(uint64_t tag, std::string_view record) const;
  absl::Status Overwrite(uint64_t offset, uint64_t tag, std::string_view record) const;

  // Returns true if the file has lost its name, or if this process is a forked child.
  bool IsGone() const;
  // Returns false if another process has the lock. It lasts until Unlock or the destructor.
  bool TryLock();
  void Unlock();
  bool is_locked() const { return is_locked_; }

 private:
  LogFile(std::string path, Fd fd, absl::Status why_read_only)
      : path_(std::move(path)), fd_(std::move(fd)), why_read_only_(std::move(why_read_only)) {}

  std::string path_;
  Fd fd_;
  absl::Status why_read_only_;
  bool is_locked_ = false;
};

}  // namespace holdfast::internal
