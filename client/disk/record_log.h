// A small append-only file of checksummed records, which is rewritten to shrink it.
//
// An append takes microseconds, because it only writes to the page cache. It survives a process
// crash immediately, and a power failure after Sync. Each record is `u32 length, u32 CRC32C,
// bytes`.
//
// The caller must not run Append, Replace and Remove concurrently. The error codes are those of
// disk_file.h.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"

namespace holdfast::internal {

inline constexpr size_t kRecordLogBytesMax = size_t{64} << 20;

class RecordLog {
 public:
  explicit RecordLog(std::string path) : path_(std::move(path)) {}

  struct Content {
    std::vector<std::string> records;  // The records before the first truncated or corrupt one.
    // If false, records that are appended later cannot be read until Replace is called.
    bool intact = true;
    bool damaged = false;  // True if the file is corrupt, and not just truncated.
  };
  // Reads all records. A missing file counts as empty.
  absl::StatusOr<Content> Read() const;
  // Also returns ResourceExhausted if the file would exceed kRecordLogBytesMax.
  absl::Status Append(std::string_view record) const;
  // Replaces the contents atomically. Without records, it removes the file.
  absl::Status Replace(const std::vector<std::string>& records) const;
  absl::Status Remove() const;
  absl::Status Sync() const;

 private:
  const std::string path_;
};

}  // namespace holdfast::internal
