#include "server/rollouts/controller.h"

#include <algorithm>
#include <utility>

#include "server/rollouts/chosen_mirrors.h"
#include "server/rollouts/fleet_status.h"
#include "server/rollouts/timing.h"
#include "server/rollouts/trial_decision.h"
#include "server/rollouts/verdicts.h"

namespace holdfast::server {
namespace {

using Action = RolloutDecision::Action;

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
  const FleetVerdict verdict = JudgeFleet(fleet);
  RolloutDecision decision = {.next = rollout,
                              .why = verdict.failure,
                              .fault = verdict.fault,
                              .progress = verdict.progress};
  absl::Duration length = absl::Milliseconds(rollout.rule().watch_ms());
  if (round.proposal_waits) length = std::min(length, kWatchTimeIfProposalWaits);
  if (!verdict.failure.empty()) {
    decision.action = Action::kRevert;
  } else if (round.now - memory.phase_since >= length && !verdict.may_still_fail &&
             round.now - memory.since >= kFirstCheckInsWithin) {
    decision.action = Action::kFinish;
    decision.why = verdict.warning;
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
    memory->step_chosen_at = absl::InfiniteDuration();
    memory->job_awaited_since.clear();
  }
  if (rollout.has_step_first() && memory->step_chosen_at > round.now) {
    memory->step_chosen_at = round.now;
    memory->has_seen_choice = round.now > memory->since;
  }
  for (const uint32_t job : rollout.awaited_jobs())
    memory->job_awaited_since.emplace(job, round.now);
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
  GiveUpOnUnheardMirrors(rollout, round.now, memory);
  return DecideFromMemory(rollout, round, *memory);
}

RolloutDecision DecideAtOnce(const v1::Rollout& rollout, const ControllerRound& round) {
  ControllerMemory memory;
  UpdateMemory(rollout, round, &memory);
  memory.since = -absl::InfiniteDuration();
  for (auto& [id, member] : memory.members) member.since = memory.since;
  GiveUpOnUnheardMirrors(rollout, round.now, &memory);
  return DecideFromMemory(rollout, round, memory);
}

}  // namespace holdfast::server
