#include "agent/mirror/mirror_log.h"

#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::agent {
namespace {

constexpr size_t kLoggedReasonBytesMax = 500;
// This is longer than an election, or than a move away from a member that is cut off.
constexpr absl::Duration kWarnWhenStaleFor = absl::Seconds(10);

std::string ReasonForLog(const absl::Status& why) {
  return base::EscapeForMessage(base::Message(why), kLoggedReasonBytesMax);
}

}  // namespace

void MirrorEventLog::OnCheck(const std::string& prefix, bool is_current, absl::Duration now) {
  const std::lock_guard lock(mutex_);
  Staleness& stale = prefixes_[prefix];
  if (is_current) {
    stale.since.reset();
    if (std::exchange(stale.is_logged, false))
      LOG_INFO("{} follows the cluster again", base::EscapeForMessage(prefix));
    return;
  }
  stale.since = stale.since.value_or(now);
  if (now - *stale.since < kWarnWhenStaleFor || std::exchange(stale.is_logged, true)) return;
  LOG_WARN(
      "{} has not been current for {}: {}", base::EscapeForMessage(prefix),
      absl::FormatDuration(kWarnWhenStaleFor),
      stale.why.empty() ? "no member confirms its data, so the quorum may be lost" : stale.why);
}

void MirrorEventLog::OnSiteCheck(std::string_view problem) {
  if (std::exchange(has_site_problem_, !problem.empty()) == !problem.empty()) return;
  if (problem.empty()) {
    LOG_INFO("a site agent feeds the mirrors again");
  } else {
    LOG_WARN("no site agent feeds the mirrors, so a new machine may need the cluster: {}", problem);
  }
}

void MirrorEventLog::OnState(const StateChange& change) {
  const std::string why = ReasonForLog(change.why);
  const bool is_denied =
      absl::IsPermissionDenied(change.why) || absl::IsUnauthenticated(change.why);
  // At a start, the disk cache is often older than the policy allows.
  const bool has_expired = change.to == Link::kExpired && change.from != Link::kConnecting;
  base::Log(is_denied || has_expired ? base::LogLevel::kWarn : base::LogLevel::kInfo,
            "{} is {}{}{}", base::EscapeForMessage(change.prefix), ToString(change.to),
            why.empty() ? "" : ": ", why);
  const std::lock_guard lock(mutex_);
  prefixes_[change.prefix].why = why;
}

void MirrorEventLog::OnRejected(const Rejection& set) {
  if (const auto left_out = rejections_.Allow()) {
    LOG_WARN("{}: revision {} is rejected; the previous data is still served: {}{}",
             base::EscapeForMessage(set.prefix), set.revision, base::Message(set.why),
             base::SuppressedSuffix(*left_out));
  }
}

void MirrorEventLog::OnTrial(const TrialChange& trial) {
  base::Log(trial.why.ok() ? base::LogLevel::kInfo : base::LogLevel::kWarn,
            "{}: the trial of rollout {} {}{}", base::EscapeForMessage(trial.prefix), trial.rollout,
            trial.serving    ? "begins"
            : trial.why.ok() ? "is over"
                             : "has failed: ",
            ReasonForLog(trial.why));
}

void MirrorEventLog::OnDiskProblem(std::string_view prefix, const absl::Status& why) {
  if (const auto left_out = disk_problems_.Allow()) {
    LOG_WARN("disk cache of {}: {}{}", base::EscapeForMessage(prefix), base::Message(why),
             base::SuppressedSuffix(*left_out));
  }
}

}  // namespace holdfast::agent
