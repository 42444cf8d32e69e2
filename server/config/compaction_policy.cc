#include "server/config/compaction_policy.h"

#include <fmt/format.h>

#include "absl/strings/match.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::server {
namespace {

using Mode = CompactionPolicy::Mode;

absl::Status Bad(std::string_view retention, std::string_view why) {
  return absl::InvalidArgumentError(
      fmt::format("--auto-compaction-retention={} {}", base::EscapeForMessage(retention), why));
}

bool Is(std::string_view mode, std::string_view word) {
  return absl::EqualsIgnoreCase(base::ToAbsl(mode), base::ToAbsl(word));
}

}  // namespace

absl::StatusOr<CompactionPolicy> ParseCompactionPolicy(std::string_view mode,
                                                       std::string_view retention) {
  CompactionPolicy policy;
  if (!mode.empty() && !Is(mode, "periodic") && !Is(mode, "revision")) {
    return absl::InvalidArgumentError(
        fmt::format("--auto-compaction-mode={} is unknown: write periodic or revision",
                    base::EscapeForMessage(mode)));
  }
  if (retention.empty()) return policy;
  const absl::StatusOr<int64_t> number = base::ParseInteger<int64_t>(retention, 0);
  if (number.ok() && *number == 0) {
    policy.mode = Mode::kOff;
    return policy;
  }
  if (Is(mode, "revision")) {
    if (!number.ok()) return Bad(retention, "is not a number of revisions");
    policy.mode = Mode::kRevision;
    policy.revisions = *number;
    return policy;
  }
  policy.mode = Mode::kPeriodic;
  if (number.ok()) {
    policy.period = absl::Hours(*number);
  } else if (!base::ParseDuration(retention, &policy.period)) {
    return Bad(retention, "is neither a number of hours nor a duration such as 10m or 1h30m");
  }
  if (policy.period < CompactionPolicy::kPeriodMin ||
      policy.period > CompactionPolicy::kPeriodMax) {
    return Bad(retention,
               "is out of range: write a duration from 1s to 366 days, or 0 to keep all history");
  }
  return policy;
}

}  // namespace holdfast::server
