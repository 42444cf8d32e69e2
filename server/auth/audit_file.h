// Where the audit log's lines go: whole lines or none, to whatever file has the name now.
//
// Threads: one at a time. Errors: ResourceExhausted for a full disk, else FailedPrecondition.
#pragma once

#include <string>
#include <string_view>
#include <utility>

#include "absl/status/status.h"

namespace holdfast::server {

class AuditFile {
 public:
  static constexpr std::string_view kStandardError = "stderr";

  explicit AuditFile(std::string path) : path_(std::move(path)) {}
  ~AuditFile() { Close(); }
  AuditFile(const AuditFile&) = delete;
  AuditFile& operator=(const AuditFile&) = delete;

  // Opens it, unless the name still leads to the file that is open.
  absl::Status Follow();
  // REQUIRES: Follow has succeeded. After an error the same line may be given again.
  absl::Status Append(std::string_view line);
  absl::Status Sync();

 private:
  void Close();
  absl::Status Failure(std::string_view verb) const;  // by errno

  const std::string path_;
  int fd_ = -1;
  bool torn_ = false;  // it ends within a line
};

}  // namespace holdfast::server
