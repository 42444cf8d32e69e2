// The part of MirrorSet that reports the state of its mirrors to a member, and receives approvals
// in the response.
#include <algorithm>
#include <cmath>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "base/strings.h"
#include "base/user_text.h"
#include "base/version.h"
#include "client/disk/cache_directory.h"
#include "client/mirror/mirror_set.h"
#include "protocol/live_key_limit.h"

namespace holdfast::internal {
namespace {

constexpr absl::Duration kReportSoon = absl::Seconds(1);
constexpr absl::Duration kReportedAgeStep = absl::Seconds(10);
constexpr absl::Duration kFirstCacheWithin = absl::Seconds(15);
// Members take a client that has reported for a shorter time for a job, and do not miss it.
constexpr absl::Duration kMissedAfter = absl::Seconds(10);

bool GetsNoUpdates(const MirrorImpl& mirror) {
  return mirror.link() == Link::kStale || mirror.link() == Link::kExpired;
}

// Returns a number that changes when a state begins or ends that an operator has to act on.
int TroublesOf(const MirrorImpl& mirror) {
  const MirrorStatus status = mirror.status();
  return (status.refused_revision != 0 ? 1 : 0) | (status.overridden ? 2 : 0) |
         (status.denied.ok() ? 0 : 4) | (mirror.disk_failing() ? 8 : 0) |
         static_cast<int>(mirror.lost_revocation_news() << 4);
}

// A cleanup job may have removed the files, which no write shows while the prefix is quiet. The
// prefixes of a client usually share a directory, which is listed only once.
class LostCaches {
 public:
  bool Includes(const MirrorImpl& mirror) {
    if (mirror.files() == nullptr || !mirror.has_data()) return false;
    const auto [listing, is_new] = stems_by_dir_.try_emplace(mirror.cache_dir());
    if (is_new) {
      const CacheFiles files = ListCacheFiles(mirror.cache_dir(), "").value_or(CacheFiles());
      for (const GenerationName& name : files.generations) listing->second.insert(name.stem);
    }
    return !listing->second.contains(CacheStem(mirror.prefix()));
  }

 private:
  std::map<std::string, std::set<std::string>> stems_by_dir_;
};

void FillOutage(const Policy& policy, absl::Duration age, v1::PrefixReport::Outage* outage) {
  outage->set_memory_only(policy.memory_only());
  outage->set_has_defaults(!policy.defaults().empty());
  if (policy.max_age() == absl::InfiniteDuration()) return;
  outage->set_max_age_ms(absl::ToInt64Milliseconds(policy.max_age()));
  outage->set_fails_open(policy.rule() == Policy::Rule::kFailOpen);
  outage->set_needs_proof(policy.at_least() < Proof::kEstimated);
  if (age > kReportedAgeStep)
    outage->set_age_ms(
        absl::ToInt64Milliseconds(std::min(absl::Ceil(age, kReportedAgeStep), policy.max_age())));
}

void FillLiveKeys(const MirrorCallbacks& callbacks, v1::PrefixReport* report) {
  std::map<std::string_view, bool> is_needed;
  callbacks.ForEachLiveValue(
      [&](const LiveSlot& live) { is_needed[live.key] |= live.own_default == nullptr; });
  size_t bytes = 0;
  for (const auto& [key, needed] : is_needed) {
    bytes += key.size();
    if (bytes > protocol::kReportedLiveKeyBytesMax) return;
    v1::PrefixReport::LiveKey& one = *report->add_live_keys();
    one.set_key(std::string(key));
    one.set_is_needed(needed);
  }
}

}  // namespace

std::string MirrorImpl::problem() const {
  if (tap() != nullptr) return tap()->Problem();
  const MissingLiveKey missing = core_.has_records() ? missing_live_key() : MissingLiveKey();
  if (missing.outcome == MissingLiveKey::Outcome::kNewMachineCannotStart)
    return "a new machine cannot start without the deleted key " + base::Printable(missing.key);
  return "";  // A key that has a default need never be written.
}

void MirrorImpl::FillReport(v1::PrefixReport* report) const {
  const MirrorStatus now = status();
  report->set_prefix(prefix());
  report->set_link(std::string(ToString(now.link)));
  // The member returns the approvals after this revision. One of another history would hide them.
  const bool foreign = awaits_acceptance() && !core_.served().SameHistory(core_.head());
  const uint64_t served = foreign ? 0 : now.fresh.revision();
  report->set_revision(tap() != nullptr ? tap()->RevisionInUse(served) : served);
  report->set_refused_revision(now.refused_revision);
  if (now.refused_revision != 0) {
    // In front, because a member keeps only the beginning. The other reasons say what ends them.
    const RejectionCause& hold = core_.rejection().cause();
    const std::string end = hold.until == absl::InfiniteDuration()
                                ? ""
                                : hold.DescribeEnd(options_.scheduler->Now()) + ": ";
    report->set_refused_why(end + std::string(base::Message(now.refused_why)));
    report->set_hold(std::string(hold.ReasonName()));
    report->set_awaits_accept(awaits_acceptance());
  }
  report->set_source(std::string(ToString(now.fresh.source())));
  report->set_records(now.records);
  report->set_bytes(now.bytes);
  report->set_revocations(core_.KeepsRevocations());
  report->set_overlaid(now.overridden || now.trial != 0);
  report->set_disk_failing(disk_failing());
  report->set_denied(!now.denied.ok());
  report->set_overridden(now.overridden);
  FillLiveKeys(callbacks_, report);
  // Under another prefix, a value may only look like an account's.
  if (core_.KeepsRevocations() || prefix() == "/accounts/") lost_revocations_.Fill(report);
  FillOutage(policy(), now.fresh.MaxAge(), report->mutable_outage());
  report->mutable_outage()->set_strict(tap() != nullptr && tap()->IsStrict());
  v1::PrefixReport::Limits& limits = *report->mutable_limits();
  limits.set_deletes(policy().always_guards_deletes() ? policy().hold_if_deletes() : 1);
  if (std::isfinite(policy().hold_if_grows())) limits.set_growth(policy().hold_if_grows());
  limits.set_max_bytes(policy().max_bytes());
}

void MirrorSet::NoteReportRequest(Feed& feed, const v1::BookmarkExtension& extension) {
  feed.report_revision = extension.report_revision();
  feed.is_behind_agent = extension.from_agent();
  if (MirrorTap* const tap = feed.mirror->tap()) tap->OnReportRequest(feed.report_revision);
}

void MirrorSet::ReportIfDue(absl::Duration now) {
  bool has_news = false;
  for (Feed& feed : feeds_) {
    // All clients recover from an outage at the same time, so their reports are spread.
    if (!GetsNoUpdates(*feed.mirror) && std::exchange(feed.stale_reported, false))
      next_report_ = std::min(next_report_, now + Jittered(kReportsSpread));
    has_news = has_news || feed.refusals_reported != feed.mirror->refusals_seen() ||
               feed.live_values_reported != feed.mirror->live_values_opened() ||
               feed.problem_reported != feed.mirror->problem() ||
               feed.troubles_reported != TroublesOf(*feed.mirror);
    // Members must learn soon that these keys cannot be staged (Rollout S12).
    has_news =
        has_news || (feed.live && feed.mirror->keeps_revocations() && !feed.revocations_reported);
    // Polls for an approval only while a member feeds the mirror, so that an outage adds no calls.
    if (feed.live && (feed.mirror->awaits_acceptance() || feed.report_revision > feed.reported))
      next_report_ = std::min(next_report_, next_ask_);
  }
  if (has_news) next_report_ = std::min(next_report_, now + kReportSoon);
  if (uplink_ != nullptr && now >= next_report_) Report();
}

void MirrorSet::Report() {
  next_report_ =
      scheduler_->Now() + options_.timing.report_every / 2 + Jittered(options_.timing.report_every);
  next_ask_ = scheduler_->Now() + options_.timing.ask_every + Jittered(options_.timing.ask_spread);
  if (etcd_) return;
  v1::ReportRequest report;
  report.set_client_id(client_id_);
  report.set_name(options_.name);
  report.set_version(base::Version());
  if (options_.hosting.callers != nullptr) report.set_callers(options_.hosting.callers());
  report.set_is_site_agent(options_.hosting.is_site_agent);
  if (options_.site_monitor != nullptr) *report.mutable_site() = site_.reported;
  for (const auto& [prefix, mirror] : by_prefix_) {
    if (mirror == nullptr) report.add_never_stale(prefix);
  }
  for (size_t i = 0; options_.monitor != nullptr && i < endpoints_.size(); ++i) {
    // A learned endpoint is not probed before it is needed, so its silence means nothing.
    const bool is_learned = i >= options_.endpoints.size();
    if (is_learned && (endpoints_[i].is_vacant() || options_.monitor->MemberAt(i) == 0)) continue;
    v1::ReportRequest::Endpoint& endpoint = *report.add_endpoints();
    endpoint.set_address(base::EscapeForMessage(endpoints_[i].name));
    endpoint.set_member_id(options_.monitor->MemberAt(i));
  }
  LostCaches lost_caches;
  for (Feed& feed : feeds_) {
    if (feed.live && scheduler_->Now() - feed.watching_since > kFirstCacheWithin)
      feed.mirror->SetCacheLost(lost_caches.Includes(*feed.mirror));
    v1::PrefixReport& sent = *report.add_prefixes();
    feed.mirror->FillReport(&sent);
    sent.mutable_outage()->set_behind_agent(feed.is_behind_agent);
    // The agent's report that the previous connection has ended may overtake this one.
    if (feed.is_behind_agent && feed.live && feed.reported == 0)
      next_report_ = std::min(next_report_, scheduler_->Now() + kReportsSpread);
    feed.stale_reported = GetsNoUpdates(*feed.mirror);
    feed.reported = feed.mirror->link() == Link::kLive && !sent.overlaid() ? sent.revision() : 0;
    if (feed.live) feed.reported = std::max<uint64_t>(feed.reported, 1);  // An agent asks for this.
    feed.problem_reported = feed.mirror->problem();
    feed.troubles_reported = TroublesOf(*feed.mirror);
    sent.set_problem(feed.problem_reported);
    feed.live_values_reported = feed.mirror->live_values_opened();
    feed.refusals_reported = feed.mirror->refusals_seen();
    feed.revocations_reported = feed.live && feed.mirror->keeps_revocations();
  }
  report_pass_ = TakePass().number;
  uplink_->Report(report, nullptr);
}

bool MirrorSet::ShouldReportExit() const {
  const absl::Duration now = scheduler_->Now();
  const auto has_member = [&](const Feed& feed) {
    return feed.live && now - feed.heard < options_.timing.jeopardy_after;
  };
  return uplink_ != nullptr && !etcd_ && now - opened_at_ >= kMissedAfter &&
         std::ranges::any_of(feeds_, has_member);
}

void MirrorSet::ReportExit(std::function<void()> done) {
  v1::ReportRequest report;
  report.set_client_id(client_id_);
  report.set_name(options_.name);
  report.set_leaving(true);
  // A later report would register this client again, which is right only if it keeps running.
  next_report_ = next_ask_ = scheduler_->Now() + options_.timing.report_every;
  TakePass();
  uplink_->Report(report, std::move(done));
}

void MirrorSet::OnReportAnswer(uint64_t connection, const v1::ReportResponse& response) {
  if (!current(connection)) return;
  for (Feed& feed : feeds_) feed.mirror->TakeAcceptances(response);
}

}  // namespace holdfast::internal
