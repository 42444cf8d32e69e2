// Implements the Steer RPC, with which an operator halts, advances, pushes, confirms or overrules a
// rollout (Rollout S14), and the Plan RPC, which describes that beforehand.
#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "base/strings.h"
#include "base/user_text.h"
#include "server/apply/apply_staging.h"
#include "server/request/write_metadata.h"
#include "server/rollouts/past_rollouts.h"
#include "server/rollouts/rollouts_service.h"
#include "server/rollouts/steering_plan.h"

namespace holdfast::server {
namespace {

// A halted change from plain writes counts as failed, because the job that wrote it would write it
// again and so undo the operator's halt (Rollout S13).
ChangeFault FaultOfHalt(const v1::Rollout& rollout) {
  return rollout.plain() ? ChangeFault::kFailed : ChangeFault::kHalted;
}

using Steering = v1::SteerRequest;

absl::StatusOr<const v1::Rollout*> TargetOf(const StagedPrefix& staged, const Steering& order) {
  for (const v1::Rollout* const rollout :
       {staged.in_progress(), staged.waiting.has_value() ? &*staged.waiting : nullptr}) {
    if (rollout == nullptr || (order.id() != 0 && order.id() != rollout->id())) continue;
    const bool is_committed = rollout->state() == v1::Rollout::WATCHING;
    if (order.action() == Steering::HALT || is_committed == (order.action() == Steering::CONFIRM))
      return rollout;
  }
  return absl::FailedPreconditionError(fmt::format(
      "holdfast: {} has no rollout {}{}; nothing was changed: see `holdfastctl rollout status`",
      base::EscapeForMessage(staged.rule.prefix()),
      order.id() != 0 ? fmt::format("{} ", order.id()) : "",
      order.action() == Steering::HALT      ? "in progress"
      : order.action() == Steering::CONFIRM ? "that is being watched"
                                            : "that is still being tried"));
}

// Returns a text such as "stopped by ann: error rate".
std::string DoneBy(std::string_view verb, const CallerPermissions& permissions,
                   const command::v1::Note& note) {
  const std::string who = permissions.user() != nullptr
                              ? base::EscapeForMessage(permissions.user()->name())
                          : !note.certificate().empty() ? note.certificate()
                                                        : "a client at " + note.from();
  return fmt::format("{} by {}{}{}", verb, who, note.why().empty() ? "" : ": ", note.why());
}

RolloutPlan PlanNext(const RolloutPlanner& planner, const StagedPrefix& staged,
                     const std::string& why) {
  RolloutPlan plan = planner.Update(WithStepEnded(*staged.in_progress(), staged.steps));
  plan.note.set_why(why);
  return plan;
}

// Returns the step counted from 1, or 0 for a rollout that waits.
int32_t StepNumberOf(const v1::Rollout& rollout) {
  return rollout.state() == v1::Rollout::WAITING ? 0 : rollout.step() + 1;
}

// Validates the request, and returns it with NEXT in place of NEXT_AT_STEP.
absl::StatusOr<Steering> OrderOf(const Steering& request) {
  if (request.action() < Steering::HALT || request.action() > Steering::NEXT_AT_STEP) {
    return absl::InvalidArgumentError(
        "holdfast: the action must be HALT, NEXT, PUSH, CONFIRM, OVERRULE or NEXT_AT_STEP");
  }
  if (request.action() == Steering::NEXT_AT_STEP && request.step() <= 0) {
    return absl::InvalidArgumentError("holdfast: NEXT_AT_STEP needs a step, counted from 1");
  }
  Steering order = request;
  if (order.action() == Steering::NEXT_AT_STEP) order.set_action(Steering::NEXT);
  return order;
}

// REQUIRES: the key is not before the span.
bool Includes(const storage::KeySpan& span, std::string_view key) {
  using Kind = storage::KeySpan::Kind;
  return span.kind == Kind::kSingle ? key == span.begin
                                    : span.kind != Kind::kBounded || key < span.end;
}

// Returns the keys of `changes` that the order names.
std::vector<std::string> NamedKeys(const Steering& order, const ChangeSet& changes) {
  std::vector<std::string> named;
  for (const v1::KeyChange& range : order.keys()) {
    const auto span = storage::KeySpan::Of(range.key(), range.range_end());
    for (auto entry = changes.lower_bound(range.key());
         entry != changes.end() && Includes(span, entry->first); ++entry) {
      named.push_back(entry->first);
    }
  }
  std::ranges::sort(named);
  named.erase(std::unique(named.begin(), named.end()), named.end());
  return named;
}

bool NamesScopeOf(const Steering& order, const v1::Rollout& rollout) {
  return std::ranges::any_of(order.keys(), [&](const v1::KeyChange& range) {
    return TouchesPrefix(storage::KeySpan::Of(range.key(), range.range_end()), rollout.scope());
  });
}

// Returns whether the rollout's commit or revert has changed one of the order's keys after the
// order's revision.
absl::StatusOr<bool> CameInBetween(const storage::MvccStore::View& view, const Steering& order,
                                   const v1::Rollout& rollout) {
  if (std::max(rollout.committed_revision(), rollout.reverted_revision()) <= order.revision())
    return false;
  bool found = false;
  const auto visit_key = [&](std::string_view key, int64_t revision) {
    found = key.starts_with(rollout.scope()) &&
            (revision == rollout.committed_revision() || revision == rollout.reverted_revision());
    return !found;
  };
  for (const v1::KeyChange& range : order.keys()) {
    const auto keys = storage::KeySpan::Of(range.key(), range.range_end());
    if (absl::Status status = view.ScanChanged(keys, order.revision(), visit_key); !status.ok())
      return status;
    if (found) break;
  }
  return found;
}

// Returns the proposal that was waiting at `revision`, if it has been dropped since.
std::optional<v1::Rollout> DroppedSince(const storage::MvccStore::View& view,
                                        const StagedPrefix& staged, int64_t revision) {
  storage::RangeResult then;
  const storage::RangeOptions waiting = {
      .key = WaitingKey(staged.rule.prefix()), .range_end = "", .revision = revision};
  if (!view.Range(waiting, &then).ok() || then.kvs.empty()) return std::nullopt;
  const auto proposal = DecodeRollout(then.kvs.front().value, then.kvs.front().mod_revision);
  const int64_t id = proposal.value_or(v1::Rollout()).id();
  if (staged.current.has_value() && staged.current->id() == id) return std::nullopt;
  const auto found = FindRollout(view, staged, id);
  if (!found.ok() || found->empty() || found->front().state() != v1::Rollout::HALTED)
    return std::nullopt;
  return found->front();
}

}  // namespace

absl::StatusOr<const v1::Rollout*> RolloutsService::CheckOrder(const CallerPermissions& permissions,
                                                               const StagedPrefix& staged,
                                                               const Steering& order) {
  const absl::StatusOr<const v1::Rollout*> found = TargetOf(staged, order);
  if (!found.ok()) return found.status();
  const v1::Rollout& target = **found;
  absl::Status verdict = CheckScopePermission(permissions, AccessMode::kWrite, target);
  if (verdict.ok() && order.action() != Steering::HALT) verdict = MayPush(permissions);
  if (!verdict.ok()) return verdict;
  const int32_t step = StepNumberOf(target);
  if (order.action() == Steering::NEXT && order.step() != 0 && order.step() != step) {
    return absl::FailedPreconditionError(
        fmt::format("holdfast: rollout {} is {}, not at step {}; nothing was changed", target.id(),
                    step == 0 ? "waiting" : fmt::format("at step {}", step), order.step()));
  }
  const v1::Rollout* const before = staged.in_progress();
  if (order.action() != Steering::HALT && step == 0 && before != nullptr &&
      before->state() == v1::Rollout::TRYING) {
    return absl::FailedPreconditionError(
        fmt::format("holdfast: {} is being tried first; nothing was changed: halt or push that one",
                    NameOfRollout(*before)));
  }
  return &target;
}

void RolloutsService::ListActions(const CallerPermissions& permissions, const StagedPrefix& staged,
                                  const v1::Rollout& rollout, v1::Rollout* listed) {
  Steering order;
  order.set_id(rollout.id());
  for (const auto action : {Steering::HALT, Steering::NEXT, Steering::PUSH, Steering::CONFIRM}) {
    order.set_action(action);
    if (CheckOrder(permissions, staged, order).ok()) listed->add_actions(action);
  }
}

absl::Status RolloutsService::Plan(CallContext& context, const Steering& request,
                                   v1::SteerPlan* response) {
  const absl::StatusOr<Steering> order = OrderOf(request);
  if (!order.ok()) return order.status();
  if (order->action() == Steering::OVERRULE)
    return absl::InvalidArgumentError("holdfast: OVERRULE has no plan of its own");
  const absl::StatusOr<RolloutCache::State> state = NewestState();
  if (!state.ok()) return state.status();
  const StagedPrefix* const staged = (*state)->Find(order->prefix());
  if (staged == nullptr) return NotStaged(order->prefix());
  const auto target = CheckOrder(PermissionsOf(context), *staged, *order);
  if (!target.ok()) return target.status();
  *response = DescribeOrder(*staged, **target, order->action(), [&] {
    return CurrentRound(**target, parts_.runtime->Now() + kCensusTimeout);
  });
  response->set_id((*target)->id());
  response->set_step(StepNumberOf(**target));
  response->mutable_header()->set_revision((*state)->revision);
  return absl::OkStatus();
}

absl::Status RolloutsService::Steer(CallContext& context, const Steering& request,
                                    v1::SteerResponse* response) {
  absl::StatusOr<Steering> valid = OrderOf(request);
  if (!valid.ok()) return valid.status();
  if (request.action() == Steering::PUSH && base::Trim(request.why()).empty()) {
    return absl::InvalidArgumentError("holdfast: a push needs a reason");
  }
  if (request.action() == Steering::OVERRULE) return Overrule(context, request, response);
  Steering order = *std::move(valid);
  std::vector<v1::Rollout> halted;
  absl::Status status;
  if (order.action() == Steering::HALT && order.id() == 0)
    status = HaltWaitingToo(context, &order, &halted);
  if (status.ok()) status = SteerOne(context, &order, response);
  if (status.ok() && order.action() == Steering::PUSH && request.id() == 0)
    status = OverruleAfterPush(context, order, response);
  response->mutable_others()->Add(halted.begin(), halted.end());
  const v1::Rollout& rollout = response->rollout();
  if (status.ok() && order.action() == Steering::HALT &&
      rollout.state() == v1::Rollout::COMMITTED) {
    status = absl::FailedPreconditionError(
        fmt::format("holdfast: rollout {} stays committed: {}", rollout.id(),
                    rollout.outcome().empty() ? "it could not be reverted" : rollout.outcome()));
  }
  if (status.ok() || halted.empty()) return status;
  return {status.code(), fmt::format("{} (the waiting rollout {} was halted)",
                                     base::Message(status), halted.front().id())};
}

// A halt without an id may be meant for either of two rollouts, so it stops both. The waiting one
// is halted first, because it would otherwise start.
absl::Status RolloutsService::HaltWaitingToo(CallContext& context, Steering* order,
                                             std::vector<v1::Rollout>* halted) {
  const absl::StatusOr<RolloutCache::State> state = NewestState();
  if (!state.ok()) return state.status();
  const StagedPrefix* const staged = (*state)->Find(order->prefix());
  if (staged == nullptr || staged->in_progress() == nullptr || !staged->waiting.has_value())
    return absl::OkStatus();
  const CallerPermissions permissions = PermissionsOf(context);
  absl::Status status =
      CheckScopePermission(permissions, AccessMode::kWrite, *staged->in_progress());
  if (!status.ok()) return status;
  Steering of_waiting = *order;
  of_waiting.set_id(staged->waiting->id());
  order->set_id(staged->in_progress()->id());
  if (!CheckScopePermission(permissions, AccessMode::kWrite, *staged->waiting).ok())
    return absl::OkStatus();
  v1::SteerResponse response;
  status = SteerOne(context, &of_waiting, &response);
  if (status.ok()) halted->push_back(response.rollout());
  return status;
}

// A push without an id settles the values of its keys, so it also overrules the waiting proposal.
absl::Status RolloutsService::OverruleAfterPush(CallContext& context, Steering order,
                                                v1::SteerResponse* response) {
  order.set_revision(response->header().revision());
  v1::SteerResponse overruled;
  absl::Status status = ErrPlanConflict();
  for (int attempt = 0; attempt < kAttemptsMax && IsPlanConflict(status); ++attempt) {
    overruled.Clear();
    status = Overrule(context, order, &overruled);
  }
  response->mutable_others()->MergeFrom(overruled.others());
  if (status.ok()) return status;
  return absl::UnknownError(fmt::format(
      "holdfast: rollout {} was pushed, but a later proposal may still change its keys ({}): see "
      "`holdfastctl rollout status`",
      response->rollout().id(), base::Message(status)));
}

absl::Status RolloutsService::SteerOne(CallContext& context, Steering* order,
                                       v1::SteerResponse* response) {
  // A retry must not apply the order to the next rollout or to the next step.
  std::optional<int32_t> step;
  for (int attempt = 0; attempt < kAttemptsMax && !context.IsCancelled(); ++attempt) {
    response->Clear();
    absl::Status status = TryToSteer(context, order, &step, response);
    if (!IsPlanConflict(status)) return status;
  }
  return absl::AbortedError("holdfast: the rollout keeps changing; nothing was changed: try again");
}

absl::Status RolloutsService::TryToSteer(CallContext& context, Steering* order,
                                         std::optional<int32_t>* step,
                                         v1::SteerResponse* response) {
  const Steering::Action action = order->action();
  const absl::StatusOr<RolloutCache::State> state = NewestState();
  if (!state.ok()) return state.status();
  const StagedPrefix* const staged = (*state)->Find(order->prefix());
  if (staged == nullptr) return NotStaged(order->prefix());
  const CallerPermissions permissions = PermissionsOf(context);
  const absl::StatusOr<const v1::Rollout*> found = CheckOrder(permissions, *staged, *order);
  if (!found.ok()) return found.status();
  const v1::Rollout& target = **found;
  order->set_id(target.id());
  const bool is_waiting = target.state() == v1::Rollout::WAITING;
  const int32_t step_now = StepNumberOf(target);
  if (std::exchange(*step, step_now).value_or(step_now) != step_now && action == Steering::NEXT) {
    response->mutable_rollout()->set_id(target.id());
    response->mutable_rollout()->set_state(target.state());
    response->mutable_rollout()->set_step(target.step());
    response->mutable_header()->set_revision((*state)->revision);
    return absl::OkStatus();  // That step has ended by itself.
  }
  if (action != Steering::HALT && is_waiting) {
    absl::Status status =
        Advance(context, *staged, action == Steering::PUSH, response->mutable_header());
    response->mutable_rollout()->set_id(target.id());
    // A push is planned again until it reaches the commit. NEXT must not skip the first step.
    return status.ok() && action == Steering::PUSH ? ErrPlanConflict() : status;
  }
  if (action == Steering::PUSH) {
    order->clear_keys();
    for (const auto& [key, value] : *staged->changes) order->add_keys()->set_key(key);
  }
  CredentialPrefixes credentials;
  if (action == Steering::HALT && target.state() == v1::Rollout::WATCHING) {
    v1::CensusRequest census_request;
    census_request.set_rollout(target.id());
    credentials = CredentialPrefixesIn(parts_.censuses->Ask(census_request, kCensusTimeout));
  }
  const std::string by = DoneBy(action == Steering::CONFIRM ? "confirmed" : "stopped", permissions,
                                RevisionMetadataOf(context, order->why()));
  // A person can propose the change again, but a job must not undo the halt automatically.
  const auto plan = [&](const RolloutPlanner& planner) -> absl::StatusOr<RolloutPlan> {
    if (action == Steering::PUSH) return planner.Commit(order->why());
    if (action == Steering::NEXT) return PlanNext(planner, *staged, order->why());
    if (action == Steering::CONFIRM) return planner.End(v1::Rollout::COMMITTED, by);
    if (is_waiting) return planner.DropWaiting(by, ChangeFault::kHalted);
    if (target.state() == v1::Rollout::WATCHING)
      return planner.Revert(by, FaultOfHalt(target), credentials);
    return planner.End(v1::Rollout::HALTED, by, FaultOfHalt(target));
  };
  v1::Rollout* const written = response->mutable_rollout();
  absl::Status status = PlanAndWrite(context, *staged, plan, response->mutable_header(), written);
  const int64_t revision = response->header().revision();
  if (action == Steering::PUSH) written->set_committed_revision(revision);
  if (written->state() == v1::Rollout::REVERTED) written->set_reverted_revision(revision);
  return status;
}

absl::Status RolloutsService::PlanAndWrite(CallContext& context, const StagedPrefix& staged,
                                           RolloutWriter::Plan plan,
                                           etcdserverpb::ResponseHeader* header,
                                           v1::Rollout* written) const {
  absl::StatusOr<RolloutPlan> made = parts_.writer->MakePlan(staged, plan);
  if (absl::IsAborted(made.status())) {
    return absl::AbortedError(fmt::format("holdfast: {}; nothing was written: propose it again",
                                          base::Message(made.status())));
  }
  if (!made.ok()) return made.status();
  if (CheckScopePermission(PermissionsOf(context), AccessMode::kRead, made->record).ok()) {
    *written = WithoutInternalFields(made->record);
  } else {
    written->set_id(made->record.id());
    written->set_state(made->record.state());
  }
  return Write(context, *std::move(made), header);
}

absl::Status RolloutsService::Advance(CallContext& context, const StagedPrefix& staged,
                                      bool is_push, etcdserverpb::ResponseHeader* header) const {
  const v1::Rollout* const before = staged.in_progress();
  absl::StatusOr<RolloutPlan> plan =
      parts_.writer->MakePlan(staged, [&](const RolloutPlanner& planner) {
        return before != nullptr ? planner.End(v1::Rollout::COMMITTED, "") : planner.Start(is_push);
      });
  return plan.ok() ? Write(context, *std::move(plan), header) : plan.status();
}

// Write permission on a key is enough for this, because such a user could stop the key's rollout
// anyway, with a rollback that changes the key.
absl::Status RolloutsService::Overrule(CallContext& context, const Steering& order,
                                       v1::SteerResponse* response) {
  const absl::StatusOr<RolloutCache::State> state = NewestState();
  if (!state.ok()) return state.status();
  const CallerPermissions permissions = PermissionsOf(context);
  const std::string by = DoneBy("overruled", permissions, RevisionMetadataOf(context, order.why()));
  const auto overrule = [&](const StagedPrefix& staged, const std::vector<std::string>& keys,
                            RolloutWriter::Plan plan) {
    absl::Status status;
    for (const std::string& key : keys)
      status.Update(permissions.CheckKeys(AccessMode::kWrite, storage::KeySpan::Of(key, "")));
    if (keys.empty() || !status.ok()) return status;
    return PlanAndWrite(context, staged, plan, response->mutable_header(), response->add_others());
  };
  // The write itself, or the same order from the library, may have stopped a rollout already.
  const auto mention = [&](const v1::Rollout& rollout) {
    if (CheckScopePermission(permissions, AccessMode::kRead, rollout).ok())
      *response->add_others() = WithoutInternalFields(rollout);
  };
  const std::shared_ptr<storage::MvccStore> store = parts_.machine->store();
  absl::Status too_late;
  for (const auto& entry : (*state)->prefixes) {
    const StagedPrefix& staged = entry.second;
    const auto is_meant = [&](const v1::Rollout& rollout) {
      return rollout.id() <= order.revision() && NamesScopeOf(order, rollout);
    };
    absl::Status status;
    if (staged.waiting.has_value() && is_meant(*staged.waiting)) {
      const auto changes = ReadChangeSet(RangesOf(*store->NewView()), staged.waiting->id());
      if (!changes.ok()) return changes.status();
      if (changes->empty()) return ErrPlanConflict();
      status = overrule(staged, NamedKeys(order, *changes),
                        [&](const RolloutPlanner& planner) { return planner.DropWaiting(by); });
    } else if (const auto dropped = DroppedSince(*store->NewView(), staged, order.revision())) {
      if (is_meant(*dropped)) mention(*dropped);
    }
    if (!status.ok()) return status;
    if (!staged.current.has_value() || !is_meant(*staged.current)) continue;
    const v1::Rollout& rollout = *staged.current;
    const auto keys =
        IsInProgress(rollout) ? NamedKeys(order, *staged.changes) : std::vector<std::string>();
    const absl::StatusOr<bool> came_in_between = CameInBetween(*store->NewView(), order, rollout);
    if (!came_in_between.ok()) return came_in_between.status();
    if (*came_in_between) {
      too_late = absl::FailedPreconditionError(fmt::format(
          "holdfast: rollout {} has changed these keys in the meantime: run the command again",
          rollout.id()));
      continue;
    }
    const bool was_stopped =
        rollout.state() == v1::Rollout::HALTED ||
        (rollout.committed_revision() != 0 && rollout.committed_revision() <= order.revision());
    if (keys.empty() && was_stopped && staged.current_revision > order.revision()) mention(rollout);
    status = overrule(staged, keys, [&](const RolloutPlanner& planner) {
      return rollout.state() == v1::Rollout::WATCHING
                 ? planner.ExcludeKeys(keys, by)
                 : planner.End(v1::Rollout::HALTED, by,
                               rollout.plain() ? ChangeFault::kFailed : ChangeFault::kNone);
    });
    if (!status.ok()) return status;
  }
  return too_late;
}

}  // namespace holdfast::server
