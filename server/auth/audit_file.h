// The output file of the audit log. It writes each line completely or not at all, and supports log
// rotation by reopening the path when it refers to a different file.
//
// Not thread-safe. Methods return ResourceExhausted if the disk is full, and FailedPrecondition for
// any other error.
#pragma once

#include <string>
#include <string_view>
#include <utility>

#include "absl/status/status.h"

namespace holdfast::server {

class AuditFile {
 public:
  // With this path, lines go to standard error instead of a file.
  static constexpr std::string_view kStandardError = "stderr";

  explicit AuditFile(std::string path) : path_(std::move(path)) {}
  ~AuditFile() { Close(); }
  AuditFile(const AuditFile&) = delete;
  AuditFile& operator=(const AuditFile&) = delete;

  // Opens the path, unless it still refers to the file that is already open.
  absl::Status EnsureOpen();
  // Writes one line, which must include its newline. After an error, the caller may retry with the
  // same line.
  // REQUIRES: EnsureOpen has succeeded.
  absl::Status Append(std::string_view line);
  absl::Status Sync();

 private:
  void Close();
  absl::Status ErrnoError(std::string_view verb) const;  // Builds a status from errno.

  const std::string path_;
  int fd_ = -1;
  bool ends_mid_line_ = false;  // The file's last line is incomplete.
};

}  // namespace holdfast::server
