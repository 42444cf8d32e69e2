// The part of MirrorSet that uses site agents, and goes to the members when they do not suffice
// (Site S8 to S11 in docs/internals/site-agents.md). site_route.h has the schedule.
#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/call/site_monitor.h"
#include "client/mirror/mirror_set.h"
#include "protocol/site_agents.h"

namespace holdfast::internal {
namespace {

// A connection that has lasted this long was working, so its end begins a new round.
constexpr absl::Duration kSiteConnectionWorksAfter = absl::Seconds(2);
// The clients of a site agent that has stopped move to the other one within this time for each
// client, which is about that of a TLS handshake, and within the second limit.
constexpr absl::Duration kFailoverTimePerCaller = absl::Milliseconds(1);
constexpr absl::Duration kFailoverTimeMax = absl::Seconds(3);
// How often a start looks at the result of its search for a leader.
constexpr absl::Duration kSearchPollInterval = absl::Milliseconds(10);
// How long no site agent may feed the mirrors before that is logged, and before it is reported as
// a problem.
constexpr absl::Duration kLoggedWithoutSiteAfter = absl::Seconds(10);
constexpr absl::Duration kOverdueWithoutSiteAfter = absl::Minutes(10);

}  // namespace

void MirrorSet::BeginWithSiteAgent() {
  site_.fed_at = scheduler_->Now();
  options_.site_monitor->Update(/*uses_site_agent=*/true);
  options_.site_monitor->AfterFirstChoice(
      [scheduler = scheduler_, weak = weak_from_this()](size_t agent) {
        scheduler->Post([weak, agent] {
          const auto self = weak.lock();
          if (self == nullptr || self->closed_) return;
          self->site_route_.Prefer(agent);
          self->Attempt();
        });
      });
}

// After a member has denied a prefix, only a member can lift that denial.
std::optional<size_t> MirrorSet::ChooseSiteAgent() const {
  const auto is_turned_away = [](const Feed& feed) { return feed.turned_away_on != 0; };
  if (options_.site_monitor == nullptr || std::ranges::any_of(feeds_, is_turned_away))
    return std::nullopt;
  return options_.site_monitor->Choose(site_route_.preferred(), site_route_.tried());
}

void MirrorSet::BreakFromSiteAgent(size_t agent, const absl::Status& why) {
  const absl::Duration now = scheduler_->Now();
  const bool is_live = std::ranges::any_of(feeds_, &Feed::live);
  const bool was_working = is_live && now - connected_at_ >= kSiteConnectionWorksAfter;
  const bool is_silent = now - silent_since_ >= options_.timing.jeopardy_after;
  absl::Duration pause_max = is_opening_ ? absl::ZeroDuration() : options_.timing.turns.first;
  site_.why = fmt::format("{}: {}", connected_to_.name, base::Message(why));
  // The history has to be checked again, which the same site agent can do.
  if (!absl::IsFailedPrecondition(why) || !why_shunned_.ok() || !site_route_.TakeRetry()) {
    options_.site_monitor->probes().OnNotConnected(agent);
    if (was_working) site_route_.Prefer(options_.site_monitor->OtherThan(agent).value_or(agent));
    if (!was_working || is_silent) site_route_.OnAgentFailed(agent, now);
  }
  if (was_working) pause_max += std::min(site_.callers * kFailoverTimePerCaller, kFailoverTimeMax);
  has_response_ = false;
  Disconnect(absl::Status(why.code(), "site agent " + site_.why));
  AttemptAfter(Jittered(pause_max));
}

void MirrorSet::OnRefusedBySiteAgent(Feed& feed, const absl::Status& why) {
  feed.site_refusal = why;
  const auto is_refused = [](const Feed& one) { return !one.site_refusal.ok(); };
  if (!uplink_->answered() || std::ranges::all_of(feeds_, is_refused))
    return Break(absl::UnavailableError(why.message()));
  {
    const std::lock_guard lock(told_mutex_);
    told_why_ = absl::Status(
        why.code(), fmt::format("site agent {}: {}", connected_to_.name, base::Message(why)));
  }
  feed.load_after = scheduler_->Now() + options_.timing.load_retry_max;
  LoadNext();
  ReviewSiteAgent();
}

void MirrorSet::OnSiteBookmark(Feed& feed, const v1::BookmarkExtension& extension, bool is_old) {
  site_.leaderless.assign(extension.leaderless_members().begin(),
                          extension.leaderless_members().end());
  site_.callers = extension.callers();
  const absl::Duration now = scheduler_->Now();
  const bool was_old = feed.old_since.has_value();
  feed.old_since = is_old ? std::optional(feed.old_since.value_or(now)) : std::nullopt;
  if (!is_old && extension.members() != 0)
    options_.site_monitor->OnMembersHash(extension.members());
  if (is_old != was_old || (is_old && feed.is_starting)) ReviewSiteAgent();
}

void MirrorSet::ReviewSiteAgent() {
  if (uplink_ == nullptr || !site_.agent.has_value()) return;
  const absl::Duration now = scheduler_->Now();
  const absl::Duration silence_max = options_.timing.jeopardy_after;
  if (asked_at_.has_value() && now - *asked_at_ >= silence_max &&
      !uplinks_->IsSending(connected_to_, silence_max)) {
    return Break(absl::UnavailableError("it does not respond"));
  }
  const auto lacking = std::ranges::find_if(feeds_, &Feed::IsLackingAtSiteAgent);
  if (lacking == feeds_.end()) {
    if (std::ranges::all_of(feeds_, &Feed::live)) site_route_.OnSatisfied(now);
    return;
  }
  site_.why = fmt::format(
      "{}: {}", connected_to_.name,
      lacking->site_refusal.ok() ? "its data is not fresh" : base::Message(lacking->site_refusal));
  EndpointMonitor& members = options_.site_monitor->members();
  const EndpointMonitor::LeaderSearch search = members.FindLeader();
  if (site_route_.OnSearchState(search.found.has_value(), search.is_pending, now))
    return MoveToMember(search.found.value_or(endpoint_));
  if (!search.is_pending && site_route_.TakeSearch(now)) members.AskForLeader(site_.leaderless);
  if (site_route_.finds_no_leader()) return StayWithoutLeader(*site_.agent);
  if (!is_opening_ || site_.review_timer != nullptr) return;
  site_.review_timer =
      scheduler_->AtUnlessDropped(now + kSearchPollInterval, [weak = weak_from_this()] {
        const auto self = weak.lock();
        if (self == nullptr) return;
        self->site_.review_timer = nullptr;
        self->ReviewSiteAgent();
      });
}

void MirrorSet::StayWithoutLeader(size_t agent) {
  if (std::ranges::contains(feeds_, Feed::Phase::kLoading, &Feed::phase)) return;
  const std::optional<size_t> other = options_.site_monitor->OtherThan(agent);
  if (other.has_value() && site_route_.TakeComparison(scheduler_->Now())) {
    site_route_.Prefer(*other);
    Disconnect(absl::UnavailableError("no member has a leader; trying another site agent"));
    return Attempt();
  }
  // A machine that could not start otherwise may use a member that has no leader.
  const auto has_nothing = [](const Feed& feed) {
    return !feed.site_refusal.ok() && feed.mirror->position().revision == 0;
  };
  if (std::ranges::any_of(feeds_, has_nothing)) {
    const std::optional<size_t> member = options_.site_monitor->members().BestToAsk({});
    if (member.has_value() && options_.monitor->Responds(*member)) return MoveToMember(*member);
  }
  for (Feed& feed : feeds_) {
    if (!feed.site_refusal.ok()) {
      StartFromCache(feed);
      feed.mirror->NoteClusterUnavailable();
    } else if (feed.live && feed.is_starting) {
      ContinueStart(feed, absl::ZeroDuration());
    }
  }
}

void MirrorSet::MoveToMember(size_t endpoint) {
  const size_t agent = site_.agent.value_or(0);
  site_route_.OnLeftForMember(options_.site_monitor->OtherThan(agent).value_or(agent),
                              scheduler_->Now());
  ++moves_;
  Disconnect(absl::UnavailableError("site agent " + site_.why));
  endpoint_ = endpoint;
  Attempt();
}

bool MirrorSet::MoveToSiteAgent(absl::Duration now) {
  if (options_.site_monitor == nullptr || !site_route_.MayMove(now) ||
      std::ranges::any_of(feeds_, [](const Feed& feed) {
        return feed.phase == Feed::Phase::kLoading || feed.turned_away_on != 0;
      })) {
    return false;
  }
  SiteMonitor& monitor = *options_.site_monitor;
  const std::optional<size_t> agent = site_.agent.has_value()
                                          ? monitor.probes().FindNearer(*site_.agent)
                                          : monitor.Choose(site_route_.preferred(), {});
  if (!agent.has_value() || !monitor.probes().Responds(*agent)) return false;
  site_route_.OnMoved(*agent, now);
  ++moves_;
  Disconnect(absl::UnavailableError("moving to a site agent"));
  Attempt();
  return true;
}

void MirrorSet::UpdateSiteState(absl::Duration now) {
  if (options_.site_monitor == nullptr || is_suspended_) return;
  if (connection_ != 0) options_.site_monitor->Update(site_.agent.has_value());
  const auto is_fed = [this](const Feed& feed) {
    return feed.live && (!feed.old_since.has_value() || site_route_.finds_no_leader());
  };
  if (site_.agent.has_value() && std::ranges::all_of(feeds_, is_fed)) site_.fed_at = now;
  v1::ReportRequest::Site state;
  for (const std::string& name : options_.site_monitor->Silent())
    state.add_silent(base::EscapeForMessage(name));
  // A move from one site agent to another is no news.
  const bool is_lasting = now - site_.fed_at >= kLoggedWithoutSiteAfter;
  state.set_is_fed(site_.agent.has_value() && !is_lasting);
  state.set_is_overdue(now - site_.fed_at >= kOverdueWithoutSiteAfter);
  if (!state.is_fed())
    state.set_why(site_.why.empty() ? "none responds" : base::EscapeForMessage(site_.why));
  if (state.is_fed() != site_.reported.is_fed() ||
      state.silent_size() != site_.reported.silent_size())
    next_report_ = std::min(next_report_, now + Jittered(kReportsSpread));
  site_.reported = std::move(state);
  const std::string problem = is_lasting ? site_.reported.why() : "";
  for (Feed& feed : feeds_) feed.mirror->SetSiteProblem(problem);
  const std::lock_guard lock(told_mutex_);
  feeder_.finds_no_leader = site_route_.finds_no_leader();
  feeder_.site_problem = problem;
}

MirrorSet::Feeder MirrorSet::feeder() const {
  const std::lock_guard lock(told_mutex_);
  return feeder_;
}

}  // namespace holdfast::internal
