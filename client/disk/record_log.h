// A small append-only file of checksummed records, which is rewritten to shrink it.
//
// An append takes microseconds, because it only writes to the page cache. It survives a process
// crash immediately, and a power failure after Sync. Each record is `u32 length, u32 CRC32C,
// bytes`.
//
// The caller must not run Append, Replace and Remove concurrently. A full disk is
// ResourceExhausted, a directory that may not be written is PermissionDenied, and disk_file.h lists
// the other errors.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"

namespace holdfast::internal {

inline constexpr size_t kRecordLogBytesMax = size_t{64} << 20;

class RecordLog {
 public:
  static constexpr size_t kHeadBytes = 8;  // The bytes in front of each record.

  explicit RecordLog(std::string path, size_t bytes_max = kRecordLogBytesMax)
      : path_(std::move(path)), bytes_max_(bytes_max) {}

  // How the whole records end.
  struct End {
    // If false, records that are appended later cannot be read until Replace is called.
    bool intact = true;
    // True if a whole record follows a bad one. Otherwise the file merely has a torn end, which
    // after a power failure may have any bytes.
    bool damaged = false;
  };
  // Visits the records from `offset` on, where one must begin, up to the first bad one. It holds
  // one record in memory at a time. A record for which `visit` returns false is damaged. A missing
  // file counts as empty, and a file that ends before `offset` is not intact.
  absl::StatusOr<End> Scan(uint64_t offset, absl::FunctionRef<bool(std::string_view)> visit) const;
  struct Content {
    std::vector<std::string> records;
    bool intact = true;
    bool damaged = false;
  };
  // Returns all that Scan finds in the file.
  absl::StatusOr<Content> Read() const;
  // Creates the file if necessary. `record` must not be empty, because Read stops at an empty one.
  // Returns ResourceExhausted if the file would exceed `bytes_max`.
  absl::Status Append(std::string_view record) const;
  // Replaces the contents atomically. Without records, it removes the file. It does not sync.
  // Returns Aborted if another process has called Replace or Remove meanwhile.
  absl::Status Replace(const std::vector<std::string>& records) const;
  // Both succeed if the file is missing. Sync syncs the file and its directory.
  absl::Status Remove() const;
  absl::Status Sync() const;

 private:
  const std::string path_;
  const size_t bytes_max_;
};

}  // namespace holdfast::internal
