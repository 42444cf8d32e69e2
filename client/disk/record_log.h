// A small file of records that grows by appending and is rewritten to shrink.
//
// An append takes microseconds, because it goes only to the kernel's cache. It survives the end of
// the process at once, and a power cut after Sync. Each record is `u32 length, u32 CRC32C, bytes`.
//
// Threads: the caller keeps Append, Replace and Remove apart. Errors: as in disk_file.h.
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
    std::vector<std::string> records;  // Up to the first one that is cut off or damaged.
    bool whole = true;                 // If not, no appended record is found until Replace.
    bool damaged = false;              // More is wrong than an end that was cut off.
  };
  // A missing file is empty.
  absl::StatusOr<Content> Read() const;
  // ResourceExhausted also if the file would exceed kRecordLogBytesMax.
  absl::Status Append(std::string_view record) const;
  // Atomic. Without records it removes the file.
  absl::Status Replace(const std::vector<std::string>& records) const;
  absl::Status Remove() const;
  absl::Status Sync() const;

 private:
  const std::string path_;
};

}  // namespace holdfast::internal
