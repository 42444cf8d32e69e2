#include "server/rollouts/driver.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/invariant.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/reasons.h"
#include "server/rollouts/timing.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

// The caller has no password id, so that a password change does not stop the rollout (Rollout S8).
Caller ProposerOf(const v1::Rollout& rollout) {
  const uint64_t id = rollout.proposer_id();
  return {.kind = id != 0 ? Caller::Kind::kUser : Caller::Kind::kAnonymous, .user_id = id};
}

bool IsLostPermission(const absl::Status& status) {
  return absl::IsPermissionDenied(status) || absl::IsUnauthenticated(status) ||
         status == ErrUserEmpty() || status == ErrAuthOldRevision();
}

std::string LostPermissionText(const v1::Rollout& rollout) {
  if (rollout.proposer_id() == 0) return "auth was turned on after it was proposed";
  return fmt::format("its proposer, {}, may no longer write its keys", rollout.proposer());
}
constexpr std::string_view kOutOfSpace = "the store is out of space";

// A rollout only moves forward, and never forgets a mirror that it has chosen.
bool IsValidUpdate(const v1::Rollout& rollout, const v1::Rollout& next) {
  return INVARIANT(next.id() == rollout.id() && next.state() == rollout.state()) &&
         INVARIANT(next.step() >= rollout.step()) &&
         INVARIANT(next.step_first() <= next.chosen_size()) &&
         INVARIANT(std::ranges::mismatch(rollout.chosen(), next.chosen()).in1 ==
                   rollout.chosen().end());
}

bool IsValidDecision(const v1::Rollout& rollout, const RolloutDecision& decision) {
  using enum RolloutDecision::Action;
  if (decision.action == kWait) return true;
  if (decision.action == kUpdate) return IsValidUpdate(rollout, decision.next);
  const bool ends_trial = decision.action == kCommit || decision.action == kHalt;
  return INVARIANT(rollout.state() == (ends_trial ? v1::Rollout::TRYING : v1::Rollout::WATCHING));
}

}  // namespace

absl::Duration RolloutDriver::RunRound() {
  const absl::StatusOr<RolloutCache::State> state = parts_.cache->Current();
  if (!state.ok()) return kRoundPause;
  const auto& prefixes = (*state)->prefixes;
  parts_.check_ins->SyncWithState(**state, parts_.runtime->Now());
  RefreshCredentialPrefixes(**state);
  const raft::NodeStatus status = parts_.node->status();
  const bool leads = status.role == raft::Role::kLeader && parts_.admission->CheckTrust().ok() &&
                     parts_.machine->incarnation() != 0;
  const bool same_term = std::exchange(term_, status.term) == status.term;
  const auto is_over = [&](const auto& entry) {
    return !leads || !same_term || !prefixes.contains(entry.first);
  };
  std::erase_if(tracked_, is_over);
  std::erase_if(queued_, is_over);
  if (!leads) return kRoundPause;
  int64_t mirrors = 0;
  for (const auto& [prefix, staged] : prefixes) {
    if (staged.in_progress() == nullptr) tracked_.erase(prefix);
    TrackWaiting(staged);
    const absl::Status done =
        staged.in_progress() != nullptr ? Drive(staged) : StartWhenDue(staged);
    if (tracked_.contains(prefix)) mirrors += std::ssize(tracked_[prefix].memory.mirrors);
    // After a conflict, the next round plans the write again.
    if (done.ok() || IsPlanConflict(done)) continue;
    static base::LogLimit limit;
    if (const auto left_out = limit.Allow()) {
      LOG_WARN("{}: the rollout cannot go on for now: {}{}", base::EscapeForMessage(prefix),
               base::Message(done), base::SuppressedSuffix(*left_out));
    }
    if (absl::IsUnavailable(done)) break;
  }
  return kRoundPause + kRoundPausePerMirror * std::min<int64_t>(mirrors, CheckIns::kMirrorsMax);
}

// Every member does this, because any of them may have to reject a write.
void RolloutDriver::RefreshCredentialPrefixes(const StagingState& state) {
  const absl::Duration now = parts_.runtime->Now();
  if (now < poll_credentials_at_ && !state.prefixes.empty()) return;
  poll_credentials_at_ = now + kPollCredentialsEvery;
  v1::CensusRequest request;
  request.set_all_revocations(true);
  CredentialPrefixes credentials;
  if (!state.prefixes.empty())
    credentials = CredentialPrefixesIn(parts_.censuses->Poll(request, credentials_poll_));
  CredentialPrefixes of_plain_writes;
  for (const auto& [prefix, who] : credentials) {
    const StagedPrefix* const staged = state.Find(prefix);
    // The client's name is left out, because the write is rejected before its permissions are
    // checked.
    if (staged != nullptr && staged->rule.propose_plain_writes()) of_plain_writes[prefix] = "";
  }
  parts_.admission->SetRevocations(std::move(of_plain_writes));
  parts_.credential_prefixes->Set(std::move(credentials));
}

void RolloutDriver::TrackWaiting(const StagedPrefix& staged) {
  if (!staged.waiting.has_value()) return;
  const absl::Duration now = parts_.runtime->Now();
  QueuedProposal& queued = queued_[staged.rule.prefix()];
  if (std::exchange(queued.rollout, staged.waiting->id()) != staged.waiting->id())
    queued.since = now;
  if (std::exchange(queued.revision, staged.waiting_revision) != staged.waiting_revision) {
    queued.changed_at = now;
  }
}

absl::Status RolloutDriver::StartWhenDue(const StagedPrefix& staged) {
  if (!staged.waiting.has_value()) return absl::OkStatus();
  const absl::Duration now = parts_.runtime->Now();
  const QueuedProposal& queued = queued_[staged.rule.prefix()];
  // A job may still be adding plain writes to the proposal (Rollout S2).
  if (staged.waiting->plain() && now - queued.changed_at < kPlainWritesPause &&
      now - queued.since < kPlainWritesWaitMax) {
    return absl::OkStatus();
  }
  absl::Status status = parts_.writer->StartWaiting(staged);
  // Drop the proposal, because its proposer may be waiting for it and the store may stay full for a
  // long time.
  if (status != ErrNoSpace()) return status;
  return Write(staged, [](const RolloutPlanner& plan) { return plan.DropWaiting(kOutOfSpace); });
}

absl::Status RolloutDriver::Drive(const StagedPrefix& staged) {
  const v1::Rollout& rollout = *staged.in_progress();
  const bool trying = rollout.state() == v1::Rollout::TRYING;
  if (rollout.incarnation() != parts_.machine->incarnation()) {
    return trying ? End(staged, v1::Rollout::HALTED, "the store was restored during the rollout")
                  : End(staged, v1::Rollout::COMMITTED, "");
  }
  const std::string& prefix = staged.rule.prefix();
  if (tracked_[prefix].rollout != rollout.id()) tracked_.erase(prefix);
  TrackedRollout& tracked = tracked_[prefix];
  tracked.rollout = rollout.id();
  if (const std::string why = trying ? ReasonToHalt(staged, &tracked) : ""; !why.empty()) {
    return End(staged, v1::Rollout::HALTED, why);
  }
  // A job that applies the same files again must not cut the watch of their commit short.
  if (!trying && WaitsWithoutChange(staged, &tracked))
    return Write(staged, [](const RolloutPlanner& plan) { return plan.DropWaiting(""); });
  v1::CensusRequest request;
  request.set_rollout(rollout.id());
  const ControllerRound round = {.now = parts_.runtime->Now(),
                                 .censuses = parts_.censuses->Poll(request, tracked.poll),
                                 .proposal_waits = staged.waiting.has_value()};
  const RolloutDecision decision = Decide(rollout, round, &tracked.memory);
  if (!IsValidDecision(rollout, decision)) return base::ErrInvariant();
  return Execute(staged, decision, tracked.memory.credential_prefixes);
}

std::string RolloutDriver::ReasonToHalt(const StagedPrefix& staged, TrackedRollout* tracked) const {
  if (parts_.runtime->Now() < tracked->check_keys_at) return "";
  tracked->check_keys_at = parts_.runtime->Now() + kCheckKeysEvery;
  const v1::Rollout& rollout = *staged.in_progress();
  const CallerPermissions rights = parts_.admission->RightsOf(ProposerOf(rollout), *parts_.machine);
  for (const auto& [key, value] : *staged.changes) {
    if (IsLostPermission(rights.CheckKeys(AccessMode::kWrite, storage::KeySpan::Of(key, "")))) {
      return LostPermissionText(rollout);
    }
  }
  const auto check = [](const RolloutPlanner& planner) -> absl::StatusOr<RolloutPlan> {
    if (absl::Status status = planner.CheckKeys(); !status.ok()) return status;
    return RolloutPlan();
  };
  const absl::Status keys = parts_.writer->MakePlan(staged, check).status();
  return absl::IsAborted(keys) ? std::string(base::Message(keys)) : "";
}

bool RolloutDriver::WaitsWithoutChange(const StagedPrefix& staged, TrackedRollout* tracked) const {
  if (!staged.waiting.has_value() ||
      std::exchange(tracked->compared_proposal, staged.waiting_revision) == staged.waiting_revision)
    return false;
  bool is_empty = false;
  const auto compare = [&is_empty](const RolloutPlanner& planner) -> absl::StatusOr<RolloutPlan> {
    const absl::StatusOr<ChangeSet> differences = planner.WaitingDifferences();
    if (!differences.ok()) return differences.status();
    is_empty = differences->empty();
    return RolloutPlan();
  };
  // Only a proposal that is known to change something need not be compared again.
  if (!parts_.writer->MakePlan(staged, compare).ok() || is_empty) tracked->compared_proposal = 0;
  return is_empty;
}

absl::Status RolloutDriver::Execute(const StagedPrefix& staged, const RolloutDecision& decision,
                                    const CredentialPrefixes& credentials) {
  using Action = RolloutDecision::Action;
  absl::Status status;
  switch (decision.action) {
    case Action::kWait:
      return absl::OkStatus();
    case Action::kHalt:
      return Write(staged, [&](const RolloutPlanner& plan) {
        return plan.End(v1::Rollout::HALTED, decision.why, decision.fault, decision.evidence);
      });
    case Action::kFinish:
      return End(staged, v1::Rollout::COMMITTED, decision.why);
    case Action::kRevert:
      return Write(staged, [&](const RolloutPlanner& plan) {
        return plan.Revert(decision.why, decision.fault, credentials);
      });
    case Action::kUpdate:
      status =
          Write(staged, [&](const RolloutPlanner& plan) { return plan.Update(decision.next); });
      break;
    case Action::kCommit:
      status = Commit(staged, decision);
      break;
  }
  // Halt the trial, which would otherwise last for as long as the store is full.
  if (status != ErrNoSpace() || staged.in_progress()->state() != v1::Rollout::TRYING) return status;
  return End(staged, v1::Rollout::HALTED, kOutOfSpace);
}

absl::Status RolloutDriver::Commit(const StagedPrefix& staged, const RolloutDecision& decision) {
  const v1::Rollout& rollout = *staged.in_progress();
  const auto commit = [&decision](const RolloutPlanner& plan) {
    return plan.Commit({}, decision.why, decision.working_services, decision.evidence);
  };
  absl::Status status = Write(staged, commit, ProposerOf(rollout));
  if (IsLostPermission(status)) {
    return End(staged, v1::Rollout::HALTED, LostPermissionText(rollout));
  }
  if ((absl::IsAborted(status) && !IsPlanConflict(status)) ||
      protocol::HasReason(base::Message(status), protocol::Reason::kPrefixLimit) ||
      protocol::HasReason(base::Message(status), protocol::Reason::kSchema)) {
    return End(staged, v1::Rollout::HALTED, base::Message(status));
  }
  return status;
}

absl::Status RolloutDriver::Write(const StagedPrefix& staged, RolloutWriter::Plan plan,
                                  const Caller& caller) {
  absl::StatusOr<RolloutPlan> made = parts_.writer->MakePlan(staged, plan);
  return made.ok() ? parts_.writer->Write(*std::move(made), caller).status() : made.status();
}

absl::Status RolloutDriver::End(const StagedPrefix& staged, v1::Rollout::State state,
                                std::string_view why) {
  return Write(staged, [&](const RolloutPlanner& plan) { return plan.End(state, why); });
}

}  // namespace holdfast::server
