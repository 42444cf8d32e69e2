#include "server/start/founding.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <string>
#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "wire/link/messenger.h"

namespace holdfast::server {
namespace {

// The members should take part at about the same time, well within an election timeout.
constexpr absl::Duration kFoundingPollMin = absl::Milliseconds(20);
constexpr absl::Duration kFoundingPollMax = absl::Milliseconds(250);
constexpr absl::Duration kFoundingWarnInterval = absl::Seconds(10);

// Returns why the member `id` at `url` has not answered, or an empty string if it has.
std::string WhyUnanswered(const std::vector<UrlAnswer>& answers, NodeId id,
                          const std::string& url) {
  const auto is_from_it = [id](const UrlAnswer& one) {
    return one.view.ok() && one.view->teller == id;
  };
  if (std::ranges::any_of(answers, is_from_it)) return "";
  const auto answer = std::ranges::find(answers, url, &UrlAnswer::url);
  return answer == answers.end() || answer->view.ok()
             ? "another member responds there"
             : std::string(base::Message(answer->view.status()));
}

}  // namespace

absl::Status CheckMayFound(const std::vector<UrlAnswer>& answers, const Config& config,
                           const Identity& identity) {
  if (absl::Status status = CheckNeverStarted(answers, config, identity); !status.ok())
    return status;
  std::vector<std::string> with_store;
  for (const auto& [url, view] : answers) {
    if (!view.ok()) continue;
    // The others have gone ahead, and their quorum knows of no earlier start of this member.
    if (view->linearizable) return absl::OkStatus();
    if (view->has_store) with_store.push_back(url);
  }
  if (!with_store.empty()) {
    return absl::UnavailableError(fmt::format(
        "waiting for a quorum of the other members: {} is empty, but the cluster has data at {}. "
        "Start the members that have data. If they are not enough for a quorum, see "
        "docs/run/recover.md#a-majority-is-lost-for-good",
        config.data_dir, fmt::join(with_store, ", ")));
  }
  std::vector<std::string> missing;
  for (const ClusterMember& member : config.initial_cluster) {
    if (member.name == config.name) continue;
    const std::vector<std::string> urls = ToStrings(member.peer_urls);
    const std::string why =
        WhyUnanswered(answers, MemberId(urls, config.initial_cluster_token), urls.front());
    if (!why.empty()) missing.push_back(fmt::format("{} at {} ({})", member.name, urls[0], why));
  }
  if (missing.empty()) return absl::OkStatus();
  return absl::UnavailableError(fmt::format(
      "waiting for {}: {} is empty, and a new cluster starts only once all of its members have "
      "responded without data. Start them, or correct --initial-cluster on all members. If this "
      "member has lost its data, see docs/run/recover.md",
      fmt::join(missing, " and "), config.data_dir));
}

Founding::Founding(Messenger* messenger, const Config& config, const Identity& identity,
                   std::function<void(const absl::Status&)> on_decided)
    : messenger_(messenger),
      config_(config),
      identity_(identity),
      on_decided_(std::move(on_decided)) {
  task_.Start(messenger->runtime(), [this] { Run(); });
}

absl::Status Founding::status() const {
  const std::lock_guard lock(mutex_);
  return status_;
}

void Founding::Run() {
  const base::Runtime* const runtime = messenger_->runtime();
  absl::Duration next_warning = runtime->Now() + kFoundingWarnInterval;
  for (absl::Duration pause; task_.Pause(pause);
       pause = std::clamp(2 * pause, kFoundingPollMin, kFoundingPollMax)) {
    const absl::Status status =
        CheckMayFound(AskOthers(messenger_, config_, identity_.self), config_, identity_);
    {
      const std::lock_guard lock(mutex_);
      status_ = status;
    }
    if (!absl::IsUnavailable(status)) return on_decided_(status);
    if (pause == absl::ZeroDuration()) LOG_INFO("{}", base::Message(status));
    if (runtime->Now() < next_warning) continue;
    LOG_WARN("{}", base::Message(status));
    next_warning = runtime->Now() + kFoundingWarnInterval;
  }
}

}  // namespace holdfast::server
