// The audit log (docs/run/audit.md): one JSON object a line. Lines wait in a bounded queue, so a
// disk that is slow or full holds up nobody; what does not fit is counted, and the log says so
// (Audit A3).
//
// Threads: Add and the figures from all; Flush one at a time.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "base/log_limit.h"
#include "base/timer.h"
#include "server/auth/audit_file.h"

namespace holdfast::server {

// Values are any bytes; those that are empty are left out.
using AuditFields = std::vector<std::pair<std::string_view, std::string>>;

class AuditLog {
 public:
  static constexpr size_t kQueueBytesMax = size_t{16} << 20;
  static constexpr size_t kValueBytesMax = 128;
  static constexpr int kRefusalsPerPeriod = 1000;  // of base::LogLimit, for each of the two ranks
  static constexpr absl::Duration kFlushInterval = absl::Milliseconds(100);

  // Audit A4: what anybody can cause by the thousand never pushes out what an administrator did.
  enum class Rank { kAdministration, kLogin, kRefusalOfUser, kRefusalOfStranger };

  // FailedPrecondition: the file cannot be opened. A full disk keeps no member from starting.
  static absl::StatusOr<std::unique_ptr<AuditLog>> Open(base::Runtime* runtime,
                                                        const std::string& path,
                                                        std::string member);
  ~AuditLog();  // NOLINT(bugprone-exception-escape): see its definition

  // From here on a timer calls Flush.
  void Start();
  void Add(Rank rank, std::string_view event, const AuditFields& fields);
  void Flush();

  bool failing() const { return failing_; }
  uint64_t lost() const { return lost_; }

 private:
  AuditLog(base::Runtime* runtime, const std::string& path, std::string member)
      : runtime_(runtime), member_(std::move(member)), file_(path) {}
  std::string Line(std::string_view event, const AuditFields& fields) const;
  absl::Status WriteWaiting();

  base::Runtime* const runtime_;
  const std::string member_;
  base::LogLimit users_{kRefusalsPerPeriod};
  base::LogLimit strangers_{kRefusalsPerPeriod};
  std::atomic<uint64_t> lost_ = 0;
  std::atomic<bool> failing_ = false;

  std::mutex mutex_;
  std::deque<std::string> queue_;
  size_t queue_bytes_ = 0;

  // Flush's.
  AuditFile file_;
  uint64_t lost_told_ = 0;
  base::LogLimit complaints_{1, std::chrono::minutes(1)};
  std::optional<base::Ticker> ticker_;
};

}  // namespace holdfast::server
