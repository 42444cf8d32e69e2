#include "server/rollouts/check_ins.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <set>
#include <utility>

#include "base/endpoint.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/labels.h"
#include "protocol/reasons.h"
#include "protocol/record_digest.h"
#include "server/rollouts/fleet_status.h"
#include "server/rollouts/timing.h"

namespace holdfast::server {
namespace {

using CensusReport = v1::Census::Mirror;
using Trial = v1::MirrorCheckIn::Trial;

constexpr size_t kClientNameBytesMax = 64;
constexpr int kTrialsPerMirrorMax = 32;
constexpr absl::Duration kCheckInEveryMin = absl::Milliseconds(250);
// A burst may use this much time's worth of kOfferedBytesPerSecond at once.
constexpr absl::Duration kOfferBurst = absl::Seconds(1);

bool HasKeysOf(const v1::MirrorCheckIn& mirror, const ChangeSet& changes) {
  const auto first = changes.lower_bound(mirror.prefix());
  return first != changes.end() && first->first.starts_with(mirror.prefix());
}

uint32_t CountKeysOf(const v1::MirrorCheckIn& mirror, const v1::Rollout& rollout,
                     const ChangeSet& changes) {
  if (rollout.scope().starts_with(mirror.prefix())) return static_cast<uint32_t>(changes.size());
  uint32_t keys = 0;
  for (auto entry = changes.lower_bound(mirror.prefix());
       entry != changes.end() && entry->first.starts_with(mirror.prefix()); ++entry)
    ++keys;
  return keys;
}

bool IsCurrentTrial(const Trial& trial) { return trial.state() <= Trial::SERVING; }

// Returns the mirror's trial of `rollout`, or null. It skips a crash of the previous process after
// which the mirror may try the change again.
const Trial* FindTrial(const v1::MirrorCheckIn& mirror, int64_t rollout) {
  const auto found = std::ranges::find_if(mirror.trials(), [rollout](const Trial& trial) {
    return trial.rollout() == rollout && !trial.may_try_again();
  });
  return found != mirror.trials().end() ? &*found : nullptr;
}

uint32_t Clamped(uint64_t ms) { return static_cast<uint32_t>(std::min<uint64_t>(ms, UINT32_MAX)); }

// Returns the name of the client's service (Rollout D7). Unless the rule names the services, a
// client's name is cut at its first digit, because numbers usually distinguish the instances.
std::string ServiceOf(const v1::CheckInRequest& request, const v1::Rule& rule) {
  const auto label = request.labels().find(std::string(protocol::kKindLabel));
  if (label != request.labels().end()) return label->second;
  const std::string& name = request.name();
  return rule.services().empty() ? name.substr(0, name.find_first_of("0123456789")) : name;
}

// Sets the `kind` of the report, and returns the name of its service. A mirror that the rule does
// not name is never chosen, but it may still object to a commit.
std::string AssignService(const v1::CheckInRequest& request, const v1::MirrorCheckIn& mirror,
                          const v1::Rule& rule, CensusReport* report) {
  std::string service = ServiceOf(request, rule);
  if (!rule.services().empty() && !report->canary() &&
      std::ranges::count(rule.services(), service) == 0) {
    // Numbered instances are listed once.
    if (const size_t digit = service.find_first_of("0123456789"); digit != std::string::npos)
      service.replace(digit, std::string::npos, "*");
    report->set_is_unnamed(true);
    report->set_opts_out(true);
    if (report->state() < CensusReport::LEFT) {
      report->set_state(CensusReport::UNABLE);
      report->set_why("its name or its label `kind` must be one of the rule's services");
    }
  }
  report->set_kind(static_cast<uint32_t>(protocol::DigestOfContent(service, mirror.prefix()).low) |
                   1);
  return service;
}

bool KnowsOnlyTheChange(const v1::Rollout& rollout, const v1::MirrorCheckIn& mirror) {
  const int64_t committed = rollout.committed_revision();
  if (rollout.state() != v1::Rollout::WATCHING || mirror.first_revision() < committed) return false;
  if (mirror.revision() == 0) return true;
  return mirror.has_cached_revision() &&
         (mirror.cached_revision() == 0 || mirror.cached_revision() >= committed) &&
         mirror.revision() >= committed;
}

bool FailsAnyway(std::string_view why) {
  return protocol::QuotesReason(why, protocol::Reason::kCheckFailsAnyway);
}

void SetState(CensusReport::State state, std::string_view why, CensusReport* report) {
  report->set_state(state);
  report->set_why(base::EscapeForMessage(why, CheckIns::kReasonBytesMax));
}

// Returns true, and fills in `report`, if the mirror has failed on the committed change (Rollout
// D5).
bool FillFailureAfterCommit(const StagedPrefix& staged, const v1::Rollout& rollout,
                            const v1::MirrorCheckIn& mirror, CensusReport* report) {
  using Rejection = v1::MirrorCheckIn::Rejection;
  if (mirror.bad_revision() >= rollout.committed_revision()) {
    SetState(CensusReport::BAD, mirror.bad_why(), report);
    return true;
  }
  const auto deleted = staged.changes->find(mirror.deleted_live_key());
  if (deleted != staged.changes->end() && !deleted->second.has_value() && !rollout.accept()) {
    SetState(CensusReport::REJECTED, "it cannot restart without the key " + deleted->first, report);
    return true;
  }
  const Rejection& rejection = mirror.rejection();
  if (rejection.first_revision() < rollout.committed_revision() ||
      mirror.revision() >= rollout.committed_revision()) {
    return false;
  }
  if (rejection.kind() == Rejection::QUARANTINE) {
    const bool marked_bad_itself = rejection.crash() == 0;
    if (marked_bad_itself ||
        !(rejection.key().empty() || staged.changes->contains(rejection.key())))
      return false;
    report->set_crash(rejection.crash());
    SetState(CensusReport::CRASHED, rejection.why(), report);
    return true;
  }
  // A guard's rejection does not count if the change is accepted, because it is then about to pass
  // the guard. Nor does it count if the mirror serves data from before the rollout, because the
  // guard checks all changes since that data.
  const bool is_at_start = mirror.revision() < rollout.id();
  if (rejection.kind() == Rejection::GUARD && (rollout.accept() || is_at_start)) return false;
  if (FailsAnyway(rejection.why())) return false;
  report->set_rejects_at_start(is_at_start);
  SetState(CensusReport::REJECTED, rejection.why(), report);
  return true;
}

void FillState(const StagedPrefix& staged, const v1::Rollout& rollout,
               const v1::MirrorCheckIn& mirror, CensusReport* report) {
  const Trial* const trial = FindTrial(mirror, rollout.id());
  const bool has_failed = trial != nullptr && !IsCurrentTrial(*trial);
  // A canary's rejection always counts, because its check is all that it does.
  const bool was_broken =
      has_failed && (trial->was_broken() || (!report->canary() && FailsAnyway(trial->why())));
  if (has_failed && trial->state() != Trial::CRASHED && !was_broken &&
      staged.chosen.contains(mirror.id())) {
    return SetState(trial->state() == Trial::BAD ? CensusReport::BAD : CensusReport::REJECTED,
                    trial->why(), report);
  }
  if (rollout.state() == v1::Rollout::WATCHING &&
      FillFailureAfterCommit(staged, rollout, mirror, report)) {
    return;
  }
  if (has_failed) {
    SetState(CensusReport::UNABLE,
             was_broken ? "it was failing before, and still is: " + trial->why()
                        : "an earlier trial of it has failed there",
             report);
  } else if (trial != nullptr) {
    report->set_state(trial->state() == Trial::SERVING ? CensusReport::SERVING
                                                       : CensusReport::READY);
    report->set_served_ms(Clamped(trial->served_ms()));
    report->set_keys(CountKeysOf(mirror, rollout, *staged.changes));
    report->set_unused_keys(trial->unused_keys());
    if (trial->has_used_ms()) report->set_used_ms(Clamped(trial->used_ms()));
  } else if (report->tries_other_change() &&
             std::ranges::find_if(mirror.trials(), IsCurrentTrial)->rollout() < rollout.id()) {
    // The older rollout goes first, so that two rollouts never wait for each other.
    SetState(CensusReport::UNABLE, "it is trying the change of another prefix", report);
  } else if (!mirror.unable().empty() && !mirror.is_broken()) {
    SetState(CensusReport::UNABLE, mirror.unable(), report);
  }
}

CensusReport DescribeCheckIn(const StagedPrefix& staged, const v1::Rollout& rollout,
                             const v1::CheckInRequest& request, const v1::MirrorCheckIn& mirror,
                             const CheckIns::CallInfo& call) {
  const auto has_label = [&](std::string_view name, std::string_view value) {
    const auto found = request.labels().find(std::string(name));
    if (found != request.labels().end()) return found->second == value;
    return name == protocol::kSiteLabel && call.site == value;
  };
  CensusReport report;
  report.set_id(mirror.id());
  report.set_who(fmt::format("{} at {}",
                             base::EscapeForMessage(request.name(), kClientNameBytesMax),
                             base::WithoutPort(call.peer)));
  report.set_canary(has_label(protocol::kCanaryLabel, protocol::kCanaryValue));
  report.set_machine(request.machine());
  report.set_cache(request.cache());
  if (!request.mirrors().empty())
    report.set_client(static_cast<uint32_t>(request.mirrors(0).id()) | 1);
  report.set_connection(static_cast<uint32_t>(protocol::DigestOfContent(call.peer, "").low) | 1);
  if (mirror.has_up_ms()) report.set_up_ms(Clamped(mirror.up_ms()));
  report.set_is_new(mirror.first_revision() >= rollout.id());
  report.set_is_idle(mirror.is_idle());
  report.set_is_broken(mirror.is_broken());
  report.set_in_short_quarantine(mirror.rejection().is_short());
  report.set_was_broken(rollout.state() == v1::Rollout::TRYING &&
                        (mirror.is_broken() || mirror.has_rejection()));
  report.set_opts_out(mirror.opts_out());
  for (size_t i = 0; i < staged.steps.size(); ++i) {
    const RolloutStep& step = staged.steps[i];
    if (step.label.empty() || has_label(step.label, step.value)) {
      report.set_steps(report.steps() | (uint32_t{1} << i));
    }
  }
  report.set_knows_only_the_change(KnowsOnlyTheChange(rollout, mirror));
  report.set_tries_other_change(std::ranges::any_of(mirror.trials(), [&](const Trial& trial) {
    return IsCurrentTrial(trial) && trial.rollout() != rollout.id();
  }));
  FillState(staged, rollout, mirror, &report);
  report.set_is_unconfirmed(report.state() == CensusReport::BAD && mirror.is_unconfirmed());
  report.set_had_no_offer(rollout.state() == v1::Rollout::TRYING &&
                          report.state() == CensusReport::READY &&
                          !staged.chosen.contains(mirror.id()));
  if (mirror.has_is_starting()) report.set_is_starting(mirror.is_starting());
  report.set_started_with_change(mirror.is_starting() && report.state() == CensusReport::SERVING);
  const bool is_test_restart =
      request.was_terminated() && (report.steps() & TestStepsBegun(staged.steps, rollout)) != 0;
  report.set_has_failed(request.has_failed() && !is_test_restart);
  if ((request.leaving() || is_test_restart) && report.state() < CensusReport::LEFT)
    SetState(CensusReport::LEFT, "", &report);
  return report;
}

// Returns a report for the crash that has led to this mirror's quarantine. The mirror itself runs
// without the change, so its own fate is the control (Rollout D5).
CensusReport SplitOffCrash(bool is_leaving, CensusReport* report) {
  CensusReport crash = *report;
  crash.set_id(report->crash());
  report->clear_crash();
  report->set_state(is_leaving ? CensusReport::LEFT : CensusReport::UNABLE);
  return crash;
}

// Returns whether a mirror that is starting should wait for the change (Rollout D9, D11).
bool IsAboutToTry(const StagedPrefix& staged, const CensusReport& report) {
  const v1::Rollout& rollout = *staged.in_progress();
  return report.is_starting() && report.state() == CensusReport::READY &&
         (staged.chosen.contains(report.id()) ||
          std::ranges::count(rollout.awaited_jobs(), report.kind()) > 0 ||
          (report.steps() & TestStepsBegun(staged.steps, rollout)) != 0);
}

absl::Status ValidateCheckIn(const v1::CheckInRequest& request) {
  const auto too_many_trials = [](const v1::MirrorCheckIn& mirror) {
    return mirror.trials_size() > kTrialsPerMirrorMax;
  };
  if (request.mirrors_size() + request.hanging_size() <= CheckIns::kMirrorsPerRequestMax &&
      std::ranges::none_of(request.mirrors(), too_many_trials) &&
      std::ranges::none_of(request.hanging(), too_many_trials)) {
    return absl::OkStatus();
  }
  return absl::InvalidArgumentError(
      fmt::format("holdfast: a check-in can have at most {} mirrors, each with {} trials",
                  CheckIns::kMirrorsPerRequestMax, kTrialsPerMirrorMax));
}

}  // namespace

absl::Status CheckIns::HandleCheckIn(const StagingState& state, const v1::CheckInRequest& request,
                                     const CallInfo& call, v1::CheckInResponse* response) {
  if (absl::Status status = ValidateCheckIn(request); !status.ok()) return status;
  const absl::Duration age = call.age.value_or(absl::InfiniteDuration());
  const bool may_offer = age <= kOfferDataAgeMax;
  if (may_offer) response->set_valid_ms(absl::ToInt64Milliseconds(kOfferValidFor - age));
  response->set_incarnation(call.incarnation);
  absl::Duration every = kCheckInEvery;
  for (int i = -request.hanging_size(); i < request.mirrors_size(); ++i) {
    const bool hangs = i < 0;
    const v1::MirrorCheckIn& mirror = hangs ? request.hanging(-i - 1) : request.mirrors(i);
    if (const absl::Status verdict = call.may_read(mirror.prefix()); !verdict.ok()) {
      v1::CheckInResponse::Ignored* const ignored = response->add_ignored();
      ignored->set_mirror(mirror.id());
      ignored->set_why(fmt::format("only a client that may read {} takes part in its rollouts: {}",
                                   base::EscapeForMessage(mirror.prefix()),
                                   base::Message(verdict)));
      continue;
    }
    const StagedPrefix* oldest_trial = nullptr;
    for (const auto& [prefix, staged] : state.prefixes) {
      const v1::Rollout* const rollout = staged.in_progress();
      if (rollout == nullptr || rollout->incarnation() != call.incarnation ||
          !HasKeysOf(mirror, *staged.changes)) {
        continue;
      }
      const bool chosen = staged.chosen.contains(mirror.id());
      // A mirror that hangs with the change counts as silent.
      if (hangs && (chosen || rollout->state() != v1::Rollout::TRYING)) continue;
      const absl::Duration step_time = absl::Milliseconds(rollout->rule().step_ms());
      if (chosen) every = std::clamp(step_time / 4, kCheckInEveryMin, every);
      CensusReport report = DescribeCheckIn(staged, *rollout, request, mirror, call);
      report.set_hangs(hangs);
      if (hangs) SetState(CensusReport::UNABLE, "its service has missed a heartbeat", &report);
      if (mirror.holds_revocations()) RecordCredentials(*rollout, mirror.prefix(), report.who());
      const std::string service = AssignService(request, mirror, rollout->rule(), &report);
      if (rollout->state() == v1::Rollout::TRYING) {
        RecordCrashes(staged, service, mirror, report, call.now);
        if (chosen && report.state() <= CensusReport::SERVING &&
            (oldest_trial == nullptr || rollout->id() < oldest_trial->in_progress()->id()))
          oldest_trial = &staged;
        if (may_offer && IsAboutToTry(staged, report)) response->set_delays_start(true);
      }
      if (report.crash() != 0 && report.crash() != report.id())
        Record(staged, service, SplitOffCrash(request.leaving(), &report), call.now);
      Record(staged, service, report, call.now);
    }
    if (may_offer && oldest_trial != nullptr) Offer(*oldest_trial, mirror, call.now, response);
  }
  response->set_next_ms(absl::ToInt64Milliseconds(every));
  return absl::OkStatus();
}

void CheckIns::RecordCrashes(const StagedPrefix& staged, const std::string& service,
                             const v1::MirrorCheckIn& mirror, const CensusReport& report,
                             absl::Duration now) {
  for (const Trial& trial : mirror.trials()) {
    if (trial.rollout() != staged.in_progress()->id() || trial.state() != Trial::CRASHED ||
        !staged.chosen.contains(trial.predecessor()))
      continue;
    CensusReport predecessor = report;
    predecessor.set_id(trial.predecessor());
    // It is unknown when the predecessor crashed, so it shares no accident with another mirror.
    predecessor.clear_client();
    predecessor.clear_cache();
    predecessor.clear_machine();
    predecessor.clear_connection();
    SetState(CensusReport::CRASHED, "", &predecessor);
    Record(staged, service, predecessor, now);
  }
}

void CheckIns::Record(const StagedPrefix& staged, const std::string& service,
                      const CensusReport& report, absl::Duration now) {
  const bool chosen = staged.chosen.contains(report.id());
  const std::lock_guard lock(mutex_);
  RolloutReports& reports = rollouts_[staged.in_progress()->id()];
  Entries& entries = reports.entries;
  auto entry = entries.find(report.id());
  if (entry == entries.end()) {
    if (!chosen &&
        (entries.size() >= mirrors_max_ || entries_ >= kFullRolloutsMax * mirrors_max_)) {
      reports.has_overflowed = true;
      return;
    }
    if (reports.service_names.size() < kServiceNamesMax)
      reports.service_names.try_emplace(report.kind(),
                                        base::EscapeForMessage(service, protocol::kLabelBytesMax));
    entry = entries.try_emplace(report.id(), Entry{report, now}).first;
    ++entries_;
  }
  entry->second.chosen = chosen;
  if (MergeReport(report, /*is_newer=*/true, &entry->second.report))
    entry->second.reported_at = now;
}

void CheckIns::RecordCredentials(const v1::Rollout& rollout, const std::string& prefix,
                                 const std::string& who) {
  const std::lock_guard lock(mutex_);
  AddCredentialPrefix(prefix, who, rollout.prefix(), &rollouts_[rollout.id()].credential_prefixes);
}

void CheckIns::Offer(const StagedPrefix& staged, const v1::MirrorCheckIn& mirror,
                     absl::Duration now, v1::CheckInResponse* response) {
  const v1::Rollout& rollout = *staged.in_progress();
  v1::CheckInResponse::Offer* const offer = response->add_offers();
  offer->set_mirror(mirror.id());
  offer->set_rollout(rollout.id());
  offer->set_base_revision(rollout.base_revision());
  offer->set_accept(rollout.accept());
  if (FindTrial(mirror, rollout.id()) != nullptr) return;
  {
    const std::lock_guard lock(mutex_);
    if (rate_limit_until_ > now + kOfferBurst) return;
    rate_limit_until_ =
        std::max(rate_limit_until_, now) +
        absl::Seconds(static_cast<double>(rollout.bytes()) / kOfferedBytesPerSecond);
  }
  for (auto entry = staged.changes->lower_bound(mirror.prefix());
       entry != staged.changes->end() && entry->first.starts_with(mirror.prefix()); ++entry) {
    const auto& [key, value] = *entry;
    v1::KeyChange* const change = offer->add_changes();
    change->set_key(key);
    value.has_value() ? change->set_value(*value) : change->set_deleted(true);
  }
}

v1::Census CheckIns::TakeCensus(int64_t rollout, absl::Duration now) const {
  v1::Census census;
  const std::lock_guard lock(mutex_);
  const auto found = rollouts_.find(rollout);
  if (found == rollouts_.end()) return census;
  const auto ms_since = [now](absl::Duration then) {
    return Clamped(absl::ToInt64Milliseconds(std::max(now - then, absl::ZeroDuration())));
  };
  census.mutable_service_names()->insert(found->second.service_names.begin(),
                                         found->second.service_names.end());
  census.set_watched_ms(ms_since(found->second.committed_at));
  for (const auto& [prefix, who] : found->second.credential_prefixes) {
    v1::Census::Revocations* const credentials = census.add_revocations();
    credentials->set_prefix(prefix);
    credentials->set_who(who);
  }
  // Failed, silent, unable and chosen mirrors each get an equal share of kNamedMax.
  std::array<size_t, 4> named = {};
  for (const auto& [id, entry] : found->second.entries) {
    const CensusReport::State state = entry.report.state();
    const bool is_unresponsive =
        now - entry.reported_at > kAliveWithin && state != CensusReport::LEFT;
    const size_t group = state >= CensusReport::REJECTED ? 0
                         : is_unresponsive               ? 1
                         : state == CensusReport::UNABLE ? 2
                                                         : 3;
    CensusReport* const report = census.add_mirrors();
    *report = entry.report;
    report->set_heard_ms_ago(ms_since(entry.reported_at));
    if ((group < 3 || entry.chosen) && named.at(group)++ < kNamedMax / named.size()) continue;
    report->clear_who();
    report->clear_why();
  }
  return census;
}

bool CheckIns::HasOverflowed() const {
  const std::lock_guard lock(mutex_);
  return std::ranges::any_of(rollouts_, [](const auto& one) { return one.second.has_overflowed; });
}

void CheckIns::SyncWithState(const StagingState& state, absl::Duration now) {
  const std::lock_guard lock(mutex_);
  std::set<int64_t> in_progress;
  for (const auto& [prefix, staged] : state.prefixes) {
    const v1::Rollout* const rollout = staged.in_progress();
    if (rollout == nullptr) continue;
    in_progress.insert(rollout->id());
    absl::Duration& committed_at = rollouts_[rollout->id()].committed_at;
    if (rollout->state() == v1::Rollout::WATCHING) committed_at = std::min(committed_at, now);
  }
  std::erase_if(rollouts_, [&](const auto& known) {
    if (in_progress.contains(known.first)) return false;
    entries_ -= known.second.entries.size();
    return true;
  });
}

}  // namespace holdfast::server
