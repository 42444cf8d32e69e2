#include "tests/server/rollouts/fleet_world.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/check.h"
#include "tests/server/kv/kv_test_util.h"

namespace holdfast::server::testing {

using Reaction = FleetProcess::Reaction;
using TrialReport = v1::MirrorCheckIn::Trial;

FleetProcess QuarantinedProxy(bool is_short) {
  FleetProcess process = {.reaction = Reaction::kRejects, .name = "proxy"};
  process.report.set_is_broken(true);
  process.report.mutable_rejection()->set_kind(v1::MirrorCheckIn::Rejection::QUARANTINE);
  process.report.mutable_rejection()->set_is_short(is_short);
  process.report.mutable_rejection()->set_crash(1);
  return process;
}

FleetWorld::FleetWorld(uint64_t seed, const std::string& rule) : rng_(seed) {
  v1::Rollout rollout;
  rollout.set_id(kRollout);
  rollout.set_prefix("/a/");
  rollout.set_incarnation(kIncarnation);
  rollout.set_state(v1::Rollout::TRYING);
  *rollout.mutable_rule() =
      CompleteRule(Parse<v1::Rule>("prefix: '/a/' staged: true " + rule)).value();
  Store(rollout);
}

void FleetWorld::Store(const v1::Rollout& rollout) {
  rollout_ = rollout;
  staging_.prefixes["/a/"] = {.rule = rollout.rule(),
                              .current = rollout,
                              .waiting = std::nullopt,
                              .changes = std::make_shared<ChangeSet>(ChangeSet{{"/a/k", "new"}}),
                              .steps = ParseSteps(rollout.rule().steps()).value(),
                              .chosen = {rollout.chosen().begin(), rollout.chosen().end()}};
  // The next bookmark announces the new record.
  for (FleetProcess& process : processes) {
    process.next_check_in = std::min(process.next_check_in, now_ + kTick * rng_.Below(5));
  }
}

void FleetWorld::Add(int count, const FleetProcess& like) {
  for (int i = 0; i < count; ++i) {
    FleetProcess& process = processes.emplace_back(like);
    process.id = rng_.Next();
    process.member = rng_.Below(members_.size());
    process.next_check_in = now_ + kTick * rng_.Below(5);
    process.report.set_revision(kRollout);
  }
}

v1::CheckInResponse FleetWorld::CheckIn(const FleetProcess& process, bool leaving) {
  v1::CheckInRequest request;
  request.set_name(process.name);
  request.set_leaving(leaving && !process.was_terminated);
  request.set_has_failed(leaving && process.was_terminated);
  request.set_was_terminated(request.has_failed());
  request.set_machine(process.machine);
  request.set_cache(process.cache);
  request.mutable_labels()->insert(process.labels.begin(), process.labels.end());
  v1::MirrorCheckIn* const mirror = request.add_mirrors();
  *mirror = process.report;
  mirror->set_id(process.id);
  mirror->set_prefix("/a/");
  if (process.started_at.has_value())
    mirror->set_up_ms(absl::ToInt64Milliseconds(now_ - *process.started_at));
  if (process.serving_since.has_value()) {
    TrialReport* const trial = mirror->add_trials();
    trial->set_unused_keys(process.report.is_idle() ? 1 : 0);
    trial->set_rollout(kRollout);
    trial->set_state(TrialReport::SERVING);
    trial->set_served_ms(absl::ToInt64Milliseconds(now_ - *process.serving_since));
    if (!process.report.is_idle() && process.started_at.has_value())
      trial->set_used_ms(trial->served_ms());
  }
  v1::CheckInResponse response;
  CHECK_OK(
      members_.at(process.member)
          .HandleCheckIn(staging_, request,
                         {.now = now_,
                          .peer = "192.0.2.1:" +
                                  std::to_string(process.agent != 0 ? process.agent : process.id),
                          .site = "site" + std::to_string(process.member),
                          .incarnation = kIncarnation,
                          .may_read = [](std::string_view) { return absl::OkStatus(); }},
                         &response));
  return response;
}

void FleetWorld::Leave(FleetProcess* process) {
  CheckIn(*process, /*leaving=*/true);
  process->alive = false;
}

void FleetWorld::Replace(FleetProcess* process) {
  FleetProcess successor = *process;
  successor.started_at = now_;
  successor.got_change = false;
  successor.serving_since.reset();
  successor.report.set_first_revision(kRollout + 1);
  if (!process->fails_at_end) Leave(process);
  process->alive = false;
  Add(1, successor);
}

void FleetWorld::Restart(const std::vector<FleetProcess*>& crashed) {
  const FleetProcess& like = *crashed.front();
  FleetProcess successor = {.reaction = like.reaction, .name = like.name, .cache = like.cache};
  for (FleetProcess* const process : crashed) {
    process->alive = false;
    successor.report.mutable_trials()->MergeFrom(process->report.trials());
    TrialReport* const crash = successor.report.add_trials();
    crash->set_rollout(kRollout);
    crash->set_state(TrialReport::CRASHED);
    crash->set_predecessor(process->id);
  }
  for (TrialReport& crash : *successor.report.mutable_trials())
    crash.set_may_try_again(successor.report.trials_size() == 1);
  Add(1, successor);
}

void FleetWorld::Run(FleetProcess* process) {
  if (now_ - process->started_at.value_or(now_) >= process->lifetime) return Replace(process);
  if (process->reaction >= Reaction::kDies && process->serving_since.has_value() &&
      now_ - *process->serving_since >= process->dies_after) {
    if (process->reaction == Reaction::kExits) return Replace(process);
    process->alive = false;
    process->crashed = true;
    if (process->reaction == Reaction::kDiesAndRestarts) Restart({process});
    return;
  }
  if (now_ < process->next_check_in || !member_is_up.at(process->member)) return;
  const v1::CheckInResponse response = CheckIn(*process, /*leaving=*/false);
  process->next_check_in = now_ + absl::Milliseconds(response.next_ms());
  if (response.offers().empty()) process->serving_since.reset();
  if (response.offers().empty() || response.offers(0).changes().empty()) return;
  process->got_change = true;
  process->next_check_in = now_;
  if (process->reaction != Reaction::kRejects) {
    process->serving_since = now_;
    return;
  }
  TrialReport* const rejection = process->report.add_trials();
  rejection->set_rollout(kRollout);
  rejection->set_state(TrialReport::REJECTED);
  rejection->set_why("too many features");
  rejection->set_was_broken(process->report.is_broken());
}

void FleetWorld::RunController() {
  ControllerRound round = {.now = now_, .proposal_waits = proposal_waits};
  for (size_t member = 0; member < members_.size(); ++member) {
    if (!member_is_up.at(member)) continue;
    members_.at(member).SyncWithState(staging_, now_);
    round.censuses[member + 1] = members_.at(member).TakeCensus(kRollout, now_);
  }
  RolloutDecision decision = Decide(rollout_, round, &memory_);
  progress_ = decision.progress;
  fault = decision.fault;
  using Action = RolloutDecision::Action;
  if (decision.action == Action::kWait) return;
  decision.next.set_outcome(decision.why);
  if (!decision.evidence.empty()) decision.next.set_evidence(decision.evidence);
  if (decision.action == Action::kCommit) {
    decision.next.set_committed_revision(kCommittedAt);
    for (const uint32_t kind : decision.working_services) decision.next.add_working_services(kind);
  }
  const std::map<Action, v1::Rollout::State> states = {{Action::kUpdate, v1::Rollout::TRYING},
                                                       {Action::kCommit, v1::Rollout::WATCHING},
                                                       {Action::kHalt, v1::Rollout::HALTED},
                                                       {Action::kRevert, v1::Rollout::REVERTED},
                                                       {Action::kFinish, v1::Rollout::COMMITTED}};
  decision.next.set_state(states.at(decision.action));
  Store(decision.next);
}

void FleetWorld::RestartMembers(absl::Duration election_time) {
  leader_from_ = now_ + election_time;
  for (CheckIns& member : members_) member.SyncWithState({}, now_);
  ChangeLeader();
}

void FleetWorld::Approve() {
  v1::Rollout next = rollout_;
  next.set_step(next.step() + 1);
  next.clear_step_first();
  Store(next);
}

void FleetWorld::Tick() {
  now_ += kTick;
  for (FleetProcess& process : processes) {
    if (process.alive) Run(&process);
  }
  if (IsInProgress(rollout_) && now_ >= leader_from_) RunController();
}

void FleetWorld::AdvanceTime(absl::Duration time) {
  for (const absl::Duration end = now_ + time; now_ < end;) Tick();
}

absl::Duration FleetWorld::RunWhile(v1::Rollout::State state) {
  const absl::Duration began = now_;
  while (rollout_.state() == state) {
    CHECK_MSG(now_ - began < absl::Hours(2), "the rollout never ends");
    Tick();
  }
  return now_ - began;
}

int FleetWorld::Count(const std::function<bool(const FleetProcess&)>& matches) const {
  return static_cast<int>(std::ranges::count_if(processes, matches));
}

FleetProcess& FleetWorld::FirstExposed() {
  const auto found = std::ranges::find_if(processes, &FleetProcess::got_change);
  CHECK(found != processes.end());
  return *found;
}

}  // namespace holdfast::server::testing
