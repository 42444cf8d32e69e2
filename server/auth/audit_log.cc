#include "server/auth/audit_log.h"

#include <nlohmann/json.hpp>

#include "base/log.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::server {

absl::StatusOr<std::unique_ptr<AuditLog>> AuditLog::Open(base::Runtime* runtime,
                                                         const std::string& path,
                                                         std::string member) {
  std::unique_ptr<AuditLog> log(new AuditLog(runtime, path, std::move(member)));
  absl::Status status = log->file_.EnsureOpen();
  if (!status.ok() && !absl::IsResourceExhausted(status)) return status;
  return log;
}

// A `start` event that does not follow a `stop` event shows that lines may be missing.
void AuditLog::Start() {
  Add(Priority::kAdministration, "start", {});
  ticker_.emplace(runtime_, kFlushInterval, [this] { Flush(); });
}

AuditLog::~AuditLog() {  // NOLINT(bugprone-exception-escape): JSON of strings throws nothing
  if (!ticker_.has_value()) return;
  ticker_.reset();
  Add(Priority::kAdministration, "stop", {});
  Flush();
  if (!queue_.empty()) LOG_ERROR("the last {} lines of the audit log are lost", queue_.size());
}

std::string AuditLog::FormatLine(std::string_view event, const AuditFields& fields) const {
  nlohmann::ordered_json line = {
      {"time", absl::FormatTime("%Y-%m-%dT%H:%M:%E3SZ", runtime_->WallTime(), absl::UTCTimeZone())},
      {"member", member_},
      {"event", event}};
  for (const auto& [name, value] : fields) {
    if (!value.empty()) line[std::string(name)] = base::EscapeForMessage(value, kValueBytesMax);
  }
  return line.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + '\n';
}

void AuditLog::Add(Priority priority, std::string_view event, const AuditFields& fields) {
  if ((priority == Priority::kUserDenial && !user_denial_limit_.Allow()) ||
      (priority == Priority::kUnauthenticatedDenial && !unauthenticated_denial_limit_.Allow())) {
    ++lost_;
    return;
  }
  std::string line = FormatLine(event, fields);
  const size_t capacity =
      priority == Priority::kAdministration ? kQueueBytesMax : kQueueBytesMax / 2;
  const std::lock_guard lock(mutex_);
  if (queue_bytes_ + line.size() > capacity) {
    ++lost_;
    return;
  }
  queue_bytes_ += line.size();
  queue_.push_back(std::move(line));
}

// Removes a line from the queue only after it has been written.
absl::Status AuditLog::WriteQueuedLines() {
  if (absl::Status status = file_.EnsureOpen(); !status.ok()) return status;
  std::unique_lock lock(mutex_);
  const uint64_t lost = lost_;
  if (queue_.empty() && lost == lost_reported_ && !failing_) return absl::OkStatus();
  for (size_t left = queue_.size(); left > 0; --left) {
    // The reference stays valid while other threads append to the deque.
    const std::string& line = queue_.front();
    lock.unlock();
    if (absl::Status status = file_.Append(line); !status.ok()) return status;
    lock.lock();
    queue_bytes_ -= line.size();
    queue_.pop_front();
  }
  lock.unlock();
  if (lost != lost_reported_) {
    absl::Status status =
        file_.Append(FormatLine("lost", {{"lines", std::to_string(lost - lost_reported_)}}));
    if (!status.ok()) return status;
    lost_reported_ = lost;
  }
  return file_.Sync();
}

void AuditLog::Flush() {
  const absl::Status status = WriteQueuedLines();
  if (failing_.exchange(!status.ok()) && status.ok()) LOG_INFO("the audit log is writable again");
  if (!status.ok() && error_log_limit_.Allow()) {
    LOG_ERROR(
        "{}. Clients are still served; up to {} MiB of audit lines are buffered, and {} lines are "
        "lost so far",
        base::Message(status), kQueueBytesMax >> 20, lost_ - lost_reported_);
  }
}

}  // namespace holdfast::server
