#include "server/rollouts/controller.h"

#include <algorithm>
#include <set>
#include <utility>

#include "server/rollouts/fleet_status.h"
#include "server/rollouts/timing.h"
#include "server/rollouts/trial_decision.h"

namespace holdfast::server {
namespace {

using CensusReport = v1::Census::Mirror;
using Action = RolloutDecision::Action;

// The mirrors that have crashed or gone silent since the commit (Rollout G5).
struct PostCommitLosses {
  FleetStatus::Group crashed;  // One restarted process for each crash.
  FleetStatus::Group lost;
  // The number of losses. A crash leaves a silent mirror and may also be reported by the next
  // process, so it must not be counted twice.
  int64_t count = 0;
  int64_t count_with_overdue = 0;  // What `count` becomes if the overdue mirrors stay silent.
};

// Clients that go silent together with their shared connection, as behind an agent that has
// stopped, count as one loss.
int64_t CountLosses(const FleetStatus& fleet, const FleetStatus::Group& silent) {
  if (silent.empty()) return 0;
  std::set<uint32_t> working = {0};
  for (const auto& [kind, mirrors] : fleet.kinds()) {
    for (const FleetStatus::Mirror* const mirror : mirrors) {
      if (fleet.IsAlive(*mirror)) working.insert(mirror->report.connection());
    }
  }
  std::set<uint64_t> losses;
  for (const FleetStatus::Mirror* const mirror : silent) {
    const CensusReport& report = mirror->report;
    losses.insert(working.contains(report.connection()) ? ClientOf(report) : report.connection());
  }
  return std::ssize(losses);
}

PostCommitLosses CountPostCommitLosses(const v1::Rollout& rollout, const FleetStatus& fleet,
                                       absl::Duration committed_at) {
  const std::set<uint64_t> chosen(rollout.chosen().begin(), rollout.chosen().end());
  const auto was_healthy = [&](const FleetStatus::Mirror* mirror) {
    return !mirror->report.opts_out() && !mirror->report.was_broken() &&
           mirror->last_seen_at >= committed_at - kAliveWithin;
  };
  const auto counts_as_evidence = [&](const FleetStatus::Mirror* mirror) {
    const CensusReport& report = mirror->report;
    return was_healthy(mirror) &&
           (!report.is_new() || chosen.contains(report.id()) || fleet.IsLongRunning(*mirror));
  };
  PostCommitLosses all;
  FleetStatus::Group overdue;
  std::set<uint64_t> crashes;
  for (const auto& [kind, mirrors] : fleet.kinds()) {
    if (std::ranges::none_of(mirrors, counts_as_evidence)) continue;
    // If all mirrors of this kind that count as evidence are overdue, a young process is probably
    // the replacement for one of them and not a short job.
    const bool has_lost_all = std::ranges::all_of(mirrors, [&](const FleetStatus::Mirror* mirror) {
      return !counts_as_evidence(mirror) || fleet.IsOverdue(*mirror);
    });
    for (const FleetStatus::Mirror* const mirror : mirrors) {
      const CensusReport& report = mirror->report;
      // An older member does not report crash ids.
      const bool is_after_commit =
          report.crash() != 0 || (kind == 0 && !chosen.contains(report.id()));
      if (report.state() == CensusReport::CRASHED && is_after_commit && !report.opts_out() &&
          crashes.insert(report.crash() != 0 ? report.crash() : report.id()).second) {
        all.crashed.push_back(mirror);
      }
      if (!fleet.IsOverdue(*mirror) ||
          !(has_lost_all ? was_healthy(mirror) : counts_as_evidence(mirror)))
        continue;
      overdue.push_back(mirror);
      if (fleet.IsLost(*mirror)) all.lost.push_back(mirror);
    }
  }
  all.count = std::max(CountLosses(fleet, all.lost), CountClients(all.crashed));
  all.count_with_overdue = std::max(CountLosses(fleet, overdue), all.count);
  return all;
}

// Copies the credential prefixes into the record, because members forget check-ins when they
// restart (Rollout S12). Returns whether it has added any.
bool AddCredentialPrefixes(const CredentialPrefixes& credentials, v1::Rollout* record) {
  CredentialPrefixes all;
  for (const std::string& prefix : record->credential_prefixes()) all.try_emplace(prefix);
  const size_t known = all.size();
  for (const auto& [prefix, who] : credentials)
    AddCredentialPrefix(prefix, who, record->prefix(), &all);
  if (all.size() == known) return false;
  record->clear_credential_prefixes();
  for (const auto& [prefix, who] : all) record->add_credential_prefixes(prefix);
  return true;
}

RolloutDecision DecideWatch(const v1::Rollout& rollout, const ControllerRound& round,
                            const ControllerMemory& memory) {
  const FleetStatus fleet(rollout, memory, round.now);
  const PostCommitLosses losses = CountPostCommitLosses(rollout, fleet, memory.phase_since);
  RolloutDecision decision = {.next = rollout};
  v1::RolloutProgress& progress = decision.progress;
  fleet.FillProgress({fleet.objectors(), losses.crashed, losses.lost}, &progress);
  progress.set_failed(std::ssize(fleet.objectors()) + std::ssize(losses.crashed));
  progress.set_silent(std::ssize(losses.lost));
  const int64_t tolerated = rollout.rule().tolerate();
  // One loss may be an accident, and in a large fleet some process is always being killed.
  const int64_t accidents = tolerated + 1 + (progress.mirrors() + progress.silent()) / 100;
  absl::Duration length = absl::Milliseconds(rollout.rule().watch_ms());
  if (round.proposal_waits) length = std::min(length, kWatchTimeIfProposalWaits);
  if (std::ssize(fleet.objectors()) > tolerated) {
    decision.action = Action::kRevert;
    decision.why = fleet.ObjectionText();
  } else if (losses.count > accidents) {
    decision.action = Action::kRevert;
    decision.why =
        LossText(losses.crashed.size() >= losses.lost.size() ? losses.crashed : losses.lost);
  } else if (round.now - memory.phase_since >= length && losses.count_with_overdue <= accidents &&
             round.now - memory.since >= kFirstCheckInsWithin) {
    decision.action = Action::kFinish;
  } else if (AddCredentialPrefixes(memory.credential_prefixes, &decision.next)) {
    decision.action = Action::kUpdate;
  }
  return decision;
}

void UpdateMemory(const v1::Rollout& rollout, const ControllerRound& round,
                  ControllerMemory* memory) {
  // After this member was paused, the mirrors need time to check in again.
  if (round.now - std::exchange(memory->last_round, round.now) > kAliveWithin)
    memory->since = round.now;
  if (memory->state != rollout.state() || memory->step != rollout.step()) {
    memory->state = rollout.state();
    memory->step = rollout.step();
    memory->phase_since = round.now;
  }
  for (const auto& [member, census] : round.censuses) {
    if (rollout.state() != v1::Rollout::WATCHING) break;
    memory->phase_since =
        std::min(memory->phase_since, round.now - absl::Milliseconds(census.watched_ms()));
  }
  MergeCensuses(round, memory);
}

RolloutDecision DecideFromMemory(const v1::Rollout& rollout, const ControllerRound& round,
                                 const ControllerMemory& memory) {
  return rollout.state() == v1::Rollout::WATCHING ? DecideWatch(rollout, round, memory)
                                                  : DecideTrial(rollout, round, memory);
}

}  // namespace

RolloutDecision Decide(const v1::Rollout& rollout, const ControllerRound& round,
                       ControllerMemory* memory) {
  UpdateMemory(rollout, round, memory);
  return DecideFromMemory(rollout, round, *memory);
}

v1::RolloutProgress ProgressOf(const v1::Rollout& rollout, const ControllerRound& round) {
  ControllerMemory memory;
  UpdateMemory(rollout, round, &memory);
  memory.since = -absl::InfiniteDuration();
  for (auto& [id, member] : memory.members) member.since = memory.since;
  return DecideFromMemory(rollout, round, memory).progress;
}

}  // namespace holdfast::server
