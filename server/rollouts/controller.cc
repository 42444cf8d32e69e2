#include "server/rollouts/controller.h"

#include <algorithm>
#include <set>
#include <utility>

#include "server/rollouts/fleet_status.h"
#include "server/rollouts/timing.h"
#include "server/rollouts/trial_decision.h"

namespace holdfast::server {
namespace {

using Said = v1::Census::Mirror;
using Action = RolloutDecision::Action;

// The mirrors that have crashed or gone silent since the commit (Rollout G5).
struct Casualties {
  RollCall::Group crashed;  // One restarted process for each crash.
  RollCall::Group lost;
  // The number of losses. A crash leaves a silent mirror and may also be reported by the next
  // process, so it must not be counted twice.
  int64_t count = 0;
  int64_t count_with_missed = 0;  // What `count` becomes if the overdue mirrors stay silent.
};

// Clients that go silent together with their shared connection, as behind an agent that has
// stopped, count as one loss.
int64_t CountLosses(const RollCall& roll, const RollCall::Group& silent) {
  if (silent.empty()) return 0;
  std::set<uint32_t> working = {0};
  for (const auto& [kind, mirrors] : roll.kinds()) {
    for (const RollCall::Mirror* const mirror : mirrors) {
      if (roll.IsAlive(*mirror)) working.insert(mirror->said.connection());
    }
  }
  std::set<uint64_t> losses;
  for (const RollCall::Mirror* const mirror : silent) {
    const Said& said = mirror->said;
    losses.insert(working.contains(said.connection()) ? ClientOf(said) : said.connection());
  }
  return std::ssize(losses);
}

Casualties CountCasualties(const v1::Rollout& rollout, const RollCall& roll,
                           absl::Duration committed_at) {
  const std::set<uint64_t> chosen(rollout.chosen().begin(), rollout.chosen().end());
  const auto was_healthy = [&](const RollCall::Mirror* mirror) {
    return !mirror->said.opts_out() && !mirror->said.was_broken() &&
           mirror->heard_at >= committed_at - kHeardLately;
  };
  const auto is_witness = [&](const RollCall::Mirror* mirror) {
    const Said& said = mirror->said;
    return was_healthy(mirror) &&
           (!said.is_new() || chosen.contains(said.id()) || roll.IsSteady(*mirror));
  };
  Casualties all;
  RollCall::Group missed;
  std::set<uint64_t> crashes;
  for (const auto& [kind, mirrors] : roll.kinds()) {
    if (std::ranges::none_of(mirrors, is_witness)) continue;
    // If all witnesses of this kind are overdue, a young process is probably the replacement for
    // one of them and not a short job.
    const bool has_lost_all = std::ranges::all_of(mirrors, [&](const RollCall::Mirror* mirror) {
      return !is_witness(mirror) || roll.IsMissed(*mirror);
    });
    for (const RollCall::Mirror* const mirror : mirrors) {
      const Said& said = mirror->said;
      // An older member does not report crash ids.
      const bool is_after_commit = said.crash() != 0 || (kind == 0 && !chosen.contains(said.id()));
      if (said.state() == Said::CRASHED && is_after_commit && !said.opts_out() &&
          crashes.insert(said.crash() != 0 ? said.crash() : said.id()).second) {
        all.crashed.push_back(mirror);
      }
      if (!roll.IsMissed(*mirror) || !(has_lost_all ? was_healthy(mirror) : is_witness(mirror)))
        continue;
      missed.push_back(mirror);
      if (roll.IsLost(*mirror)) all.lost.push_back(mirror);
    }
  }
  all.count = std::max(CountLosses(roll, all.lost), CountClients(all.crashed));
  all.count_with_missed = std::max(CountLosses(roll, missed), all.count);
  return all;
}

// Copies the credential prefixes into the record, because members forget check-ins when they
// restart (Rollout S12). Returns whether it has added any.
bool AddCredentialPrefixes(const Revocations& held, v1::Rollout* record) {
  const std::set<std::string> known(record->credential_prefixes().begin(),
                                    record->credential_prefixes().end());
  for (const auto& [prefix, who] : held) {
    if (!known.contains(prefix) &&
        std::cmp_less(record->credential_prefixes_size(), kRevocationPrefixesMax)) {
      record->add_credential_prefixes(prefix);
    }
  }
  return std::cmp_greater(record->credential_prefixes_size(), known.size());
}

RolloutDecision JudgeWatch(const v1::Rollout& rollout, const ControllerRound& round,
                           const ControllerMemory& memory) {
  const RollCall roll(rollout, memory, round.now);
  const Casualties casualties = CountCasualties(rollout, roll, memory.phase_since);
  RolloutDecision decision = {.next = rollout};
  v1::RolloutProgress& progress = decision.progress;
  roll.Describe({roll.objectors(), casualties.crashed, casualties.lost}, &progress);
  progress.set_failed(std::ssize(roll.objectors()) + std::ssize(casualties.crashed));
  progress.set_silent(std::ssize(casualties.lost));
  const int64_t tolerated = rollout.rule().tolerate();
  // One loss may be an accident, and in a large fleet some process is always being killed.
  const int64_t accidents = tolerated + 1 + (progress.mirrors() + progress.silent()) / 100;
  absl::Duration length = absl::Milliseconds(rollout.rule().watch_ms());
  if (round.proposal_waits) length = std::min(length, kWatchTimeIfHurried);
  if (std::ssize(roll.objectors()) > tolerated) {
    decision.action = Action::kRevert;
    decision.why = roll.ObjectionText();
  } else if (casualties.count > accidents) {
    decision.action = Action::kRevert;
    decision.why = LossText(casualties.crashed.size() >= casualties.lost.size() ? casualties.crashed
                                                                                : casualties.lost);
  } else if (round.now - memory.phase_since >= length &&
             casualties.count_with_missed <= accidents &&
             round.now - memory.since >= kFirstCheckInsWithin) {
    decision.action = Action::kFinish;
  } else if (AddCredentialPrefixes(memory.revocations, &decision.next)) {
    decision.action = Action::kUpdate;
  }
  return decision;
}

void Prepare(const v1::Rollout& rollout, const ControllerRound& round, ControllerMemory* memory) {
  // After this member was paused, the mirrors need time to check in again.
  if (round.now - std::exchange(memory->last_round, round.now) > kHeardLately)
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
  Remember(round, memory);
}

RolloutDecision Judge(const v1::Rollout& rollout, const ControllerRound& round,
                      const ControllerMemory& memory) {
  return rollout.state() == v1::Rollout::WATCHING ? JudgeWatch(rollout, round, memory)
                                                  : JudgeTrial(rollout, round, memory);
}

}  // namespace

RolloutDecision Decide(const v1::Rollout& rollout, const ControllerRound& round,
                       ControllerMemory* memory) {
  Prepare(rollout, round, memory);
  return Judge(rollout, round, *memory);
}

v1::RolloutProgress ProgressOf(const v1::Rollout& rollout, const ControllerRound& round) {
  ControllerMemory memory;
  Prepare(rollout, round, &memory);
  memory.since = -absl::InfiniteDuration();
  for (auto& [id, member] : memory.members) member.since = memory.since;
  return Judge(rollout, round, memory).progress;
}

}  // namespace holdfast::server
