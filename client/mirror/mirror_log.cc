#include "client/mirror/mirror_log.h"

#include <unistd.h>

#include <atomic>

#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/common/log_line.h"
#include "client/mirror/mirror_impl.h"

namespace holdfast::internal {
namespace {

// Even with escapes, a line then fits into one atomic write to a pipe.
constexpr size_t kLoggedPrefixBytesMax = 200;
constexpr size_t kLoggedTextBytesMax = 700;

std::atomic<int> log_descriptor = STDERR_FILENO;
std::atomic<bool> logs_with_observer = false;

void WriteLogLine(std::string_view prefix, std::string_view text) {
  const std::string line = fmt::format("holdfast: the mirror of {} {}\n",
                                       base::EscapeForMessage(prefix, kLoggedPrefixBytesMax),
                                       base::EscapeForMessage(text, kLoggedTextBytesMax));
  WriteUnlessBlocked(log_descriptor, line);
}

std::string_view DescribeMissingKey(MissingLiveKey::Outcome outcome) {
  return outcome == MissingLiveKey::Outcome::kNewMachineCannotStart
             ? "lacks the key of a live value, without which a new machine cannot start"
             : "uses the default of a live value whose key does not exist";
}

}  // namespace

void SetLogDescriptor(int descriptor) {
  log_descriptor = descriptor;
  logs_with_observer = true;
}

void MirrorLog::Update(const MirrorImpl& mirror, bool has_observer, std::string_view link_problem,
                       absl::Duration now) {
  if (log_descriptor < 0 || (has_observer && !logs_with_observer)) return;
  size_t next = 0;
  // `problem` is empty if there is none. It is logged again only if it changes.
  const auto report = [&](std::string_view problem, std::string_view what, std::string_view why,
                          std::string_view end) {
    Topic& topic = topics_.at(next++);
    if (topic.logged == problem || (!problem.empty() && now < topic.next_at)) return;
    topic.logged = problem;
    if (problem.empty()) return WriteLogLine(mirror.prefix(), end);
    topic.next_at = now + kInterval;
    WriteLogLine(mirror.prefix(), fmt::format("{}: {}", what, why));
  };
  const MirrorStatus status = mirror.status();
  report(mirror.disk_failing() ? "failing" : "",
         "has no usable disk cache, so a restart may need the cluster",
         base::Message(mirror.disk_failure()), "has a usable disk cache again");
  report(mirror.disk_notice(), "reports from its disk cache", mirror.disk_notice(), "");
  report(status.denied.ok() ? "" : "denied", "is denied access", base::Message(status.denied),
         "has access again");
  report(mirror.site_problem().empty() ? "" : "site",
         "is not fed by a site agent, so a new machine may need the cluster", mirror.site_problem(),
         "is fed by a site agent again");
  const MissingLiveKey missing =
      status.fresh.source() == Source::kDefault ? MissingLiveKey() : mirror.missing_live_key();
  report(missing.key, DescribeMissingKey(missing.outcome), missing.key,
         "has the keys of all live values again");
  const std::optional<RejectionCause> hold = mirror.rejection_cause();
  report(hold ? hold->ReasonName() : "",
         hold ? fmt::format("holds revision {} back {}", status.refused_revision,
                            hold->DescribeEnd({}))
              : "",
         base::Message(status.refused_why), "accepts updates again");
  // Data from etcd has no age, and that of a held update says nothing about the cluster.
  const bool has_age = mirror.store().incarnation != 0 && !hold.has_value();
  if (status.link == Link::kLive || status.link == Link::kExpired) {
    if (!has_age || mirror.RecordsFreshness().Within(kFreshWithin, Proof::kEstimated))
      fresh_at_ = now;
    if (status.link == Link::kLive)
      link_problem = "its endpoint cannot prove that the data is current";
  }
  const bool is_stale = now - fresh_at_ >= kStaleAfter;
  const absl::Duration age = absl::Ceil(status.fresh.MaxAge(), absl::Seconds(1));
  const std::string_view kind = mirror.refuses_store() ? "refuses a store" : "stale";
  report(is_stale ? kind : "",
         !is_stale
             ? ""
             : fmt::format("is stale (source {}, age {})", ToString(status.fresh.source()),
                           age == absl::InfiniteDuration() ? "unknown" : absl::FormatDuration(age)),
         link_problem.empty() ? "the cluster has not responded" : link_problem,
         "follows the cluster again");
}

}  // namespace holdfast::internal
