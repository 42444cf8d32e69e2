#include "ctl/common/exit_code.h"

#include <fmt/format.h>

#include "base/strings.h"
#include "holdfast/error.h"

namespace holdfast::ctl {

ExitCode ExitCodeOf(const absl::Status& status) {
  if (status.ok()) return kOk;
  if (MaybeCommitted(status)) return kMaybeCommitted;
  if (BestAvailable(status).has_value() || RetryAfter(status).has_value()) return kUnavailable;
  switch (status.code()) {
    case absl::StatusCode::kUnavailable:
    case absl::StatusCode::kDeadlineExceeded:
      return kUnavailable;
    default:
      return kRefused;
  }
}

ExitCode Complain(const absl::Status& status, std::ostream& err) {
  err << "holdfastctl: " << base::Message(status) << "\n";
  return absl::IsInvalidArgument(status) ? kUsage : ExitCodeOf(status);
}

absl::Status About(std::string_view what, const absl::Status& status) {
  return absl::Status(status.code(), fmt::format("{}: {}", what, base::Message(status)));
}

}  // namespace holdfast::ctl
