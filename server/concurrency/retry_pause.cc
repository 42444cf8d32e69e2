#include "server/concurrency/retry_pause.h"

#include <algorithm>

#include "base/strings.h"
#include "protocol/reasons.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

bool RetryPause::WorthRetrying(const absl::Status& status, bool wants_leader) {
  switch (status.code()) {
    case absl::StatusCode::kUnavailable:
      return !(wants_leader && status == ErrNoLeader());
    case absl::StatusCode::kInternal:   // a stream that broke, as gRPC has it
    case absl::StatusCode::kUnknown:    // the same, another time
    case absl::StatusCode::kCancelled:  // by the server: whoever cancels here does not ask
    case absl::StatusCode::kDeadlineExceeded:
      return true;
    case absl::StatusCode::kResourceExhausted:
      return !protocol::HasReason(base::Message(status), protocol::Reason::kPrefixLimit);
    default:
      return false;
  }
}

std::optional<absl::Duration> RetryPause::Next(absl::Duration now) {
  if (!failing_since_.has_value()) failing_since_ = now;
  if (now - *failing_since_ > give_up_after_) return std::nullopt;
  pause_ = std::clamp(2 * pause_, kPauseMin, kPauseMax);
  return pause_;
}

void RetryPause::Succeeded() {
  failing_since_.reset();
  pause_ = absl::ZeroDuration();
}

}  // namespace holdfast::server
