// The audit log records logins, denied calls and administrative calls, as one JSON object per line
// (docs/run/audit.md). Lines wait in a bounded queue, so a slow or full disk never delays a
// request. Lines that do not fit are dropped and counted, and the log reports their number in a
// `lost` event (Audit A3).
//
// Add, failing() and lost() are thread-safe. Only one thread at a time may call Flush.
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

// The names and values of a line's fields. A value may contain any bytes. Fields with an empty
// value are omitted.
using AuditFields = std::vector<std::pair<std::string_view, std::string>>;

class AuditLog {
 public:
  static constexpr size_t kQueueBytesMax = size_t{16} << 20;
  // Longer values of fields are truncated.
  static constexpr size_t kValueBytesMax = 128;
  // The most lines about denied calls in 10 seconds (base::LogLimit::kPeriod). It applies to each
  // of the two denial priorities. Further lines are dropped and counted.
  static constexpr int kDenialsPerPeriod = 1000;
  static constexpr absl::Duration kFlushInterval = absl::Milliseconds(100);

  // Decides which lines are dropped first. Half of the queue is reserved for administrative events
  // and denials are rate-limited, so a flood of calls cannot hide what an administrator did (Audit
  // A4). kUserDenial is for a denied call of a known user, unless the call is administrative.
  enum class Priority { kAdministration, kLogin, kUserDenial, kUnauthenticatedDenial };

  // Opens the log at `path`. Call Start next, or lines stay queued until you call Flush. `runtime`
  // provides the clock and the timer, and must outlive the log. `member` identifies this member in
  // every line. Returns FailedPrecondition if the file cannot be opened. A full disk is not an
  // error, so that it cannot prevent a member from starting.
  static absl::StatusOr<std::unique_ptr<AuditLog>> Open(base::Runtime* runtime,
                                                        const std::string& path,
                                                        std::string member);
  // If Start was called, the destructor logs a `stop` event and flushes.
  ~AuditLog();  // NOLINT(bugprone-exception-escape): see its definition

  // Logs a `start` event, and starts a timer that calls Flush every kFlushInterval.
  void Start();
  // Queues one line, or drops and counts it if a limit is reached. `event` is the value of the
  // line's "event" field, such as "start".
  void Add(Priority priority, std::string_view event, const AuditFields& fields);
  // Writes the queued lines and syncs the file.
  void Flush();

  // Returns true if the last Flush failed.
  bool failing() const { return failing_; }
  // Returns the number of lines dropped so far.
  uint64_t lost() const { return lost_; }

 private:
  AuditLog(base::Runtime* runtime, const std::string& path, std::string member)
      : runtime_(runtime), member_(std::move(member)), file_(path) {}
  std::string FormatLine(std::string_view event, const AuditFields& fields) const;
  absl::Status WriteQueuedLines();

  base::Runtime* const runtime_;
  const std::string member_;
  base::LogLimit user_denial_limit_{kDenialsPerPeriod};
  base::LogLimit unauthenticated_denial_limit_{kDenialsPerPeriod};
  std::atomic<uint64_t> lost_ = 0;
  std::atomic<bool> failing_ = false;

  std::mutex mutex_;
  std::deque<std::string> queue_;
  size_t queue_bytes_ = 0;

  // Only Flush uses these three members.
  AuditFile file_;
  uint64_t lost_reported_ = 0;
  base::LogLimit error_log_limit_{1, std::chrono::minutes(1)};
  std::optional<base::Ticker> ticker_;
};

}  // namespace holdfast::server
