#include "server/rollouts/rollouts_service.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "base/prefix_end.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "holdfast/auth.pb.h"
#include "server/apply/apply_staging.h"
#include "server/apply/schema_rules.h"
#include "server/request/site_caller.h"
#include "server/request/write_metadata.h"
#include "server/rollouts/limit_plans.h"
#include "server/rollouts/limited_prefixes.h"
#include "server/rollouts/past_rollouts.h"
#include "server/rollouts/timing.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::server {
namespace {

using Order = v1::SteerRequest;

// Adds up to `count` keys of a rollout that has not ended, with their old and new values.
absl::Status AddDifferences(const storage::MvccStore::View& view, int count, v1::Rollout* rollout) {
  const std::string set = ChangeSetPrefix(rollout->id());
  storage::RangeResult entries;
  absl::Status status = view.Range({.key = set, .range_end = base::PrefixEnd(set)}, &entries);
  const auto fill = [](std::string_view value, v1::Difference::Side* side) {
    side->set_size(std::ssize(value));
    side->set_value(std::string(value.substr(0, RolloutsService::kValueBytesShown)));
  };
  for (const storage::KeyValue& entry : entries.kvs) {
    if (!status.ok() || rollout->differences_size() == count) break;
    const std::string key = entry.key.substr(set.size());
    storage::RangeResult old;
    status = view.Range(
        {.key = key, .range_end = "", .revision = rollout->committed_revision() - 1}, &old);
    const std::optional<std::string> before =
        old.kvs.empty() ? std::nullopt : std::optional(old.kvs.front().value);
    if (!status.ok() || EncodeChangeSetEntry(before) == entry.value) continue;
    v1::Difference* const difference = rollout->add_differences();
    difference->set_key(key);
    if (before.has_value()) fill(*before, difference->mutable_before());
    if (entry.value.starts_with('+'))
      fill(std::string_view(entry.value).substr(1), difference->mutable_after());
  }
  return absl::IsOutOfRange(status) ? absl::OkStatus() : status;
}

}  // namespace

absl::Status RolloutsService::CheckScopePermission(const CallerPermissions& permissions,
                                                   AccessMode use, const v1::Rollout& rollout) {
  if (permissions.user() != nullptr && permissions.user()->id() == rollout.proposer_id()) {
    return permissions.CheckUser();
  }
  const std::string end = rollout.keys() == 1 ? "" : base::PrefixEnd(rollout.scope());
  return permissions.CheckKeys(use, storage::KeySpan::Of(rollout.scope(), end));
}

absl::Status RolloutsService::MaySetRule(const CallerPermissions& permissions,
                                         const std::string& key) {
  absl::Status verdict = permissions.CheckKeys(AccessMode::kWrite, storage::KeySpan::Of(key, ""));
  if (!absl::IsPermissionDenied(verdict)) return verdict;
  return absl::PermissionDeniedError(
      fmt::format("holdfast: permission denied: changing this rule needs permission to write the "
                  "key {}",
                  base::EscapeForMessage(key)));
}

absl::Status RolloutsService::NotStaged(std::string_view key) {
  return absl::FailedPreconditionError(
      fmt::format("holdfast: '{}' is not under a staged prefix; nothing was written: `holdfastctl "
                  "rule list` shows the staged prefixes",
                  base::EscapeForMessage(key)));
}

v1::Rollout RolloutsService::WithoutInternalFields(v1::Rollout rollout) {
  rollout.clear_chosen();
  rollout.clear_step_first();
  rollout.clear_base_digest();
  rollout.clear_proposer_id();
  rollout.clear_failures();
  rollout.clear_is_suspected();
  rollout.clear_awaited_jobs();
  rollout.DiscardUnknownFields();  // Other releases store fields that callers must not see.
  rollout.clear_chosen_services();
  rollout.clear_released();
  rollout.clear_working_services();
  rollout.clear_credential_prefixes();
  return rollout;
}

template <auto kWork, ScanPool RolloutsService::*kPool, class Request, class Response>
RolloutsService::Reactor* RolloutsService::Enqueue(CallContext* context, const Request* request,
                                                   Response* response) {
  absl::Status status = parts_.admission->Admit(*context, Admission::Call::kWrite);
  if constexpr (requires { request->why(); }) {
    status.Update(CheckWhy(request->why()));
  }
  if (!status.ok()) return FinishWith(context, ToGrpc(status));
  Reactor* const reactor = context->DefaultReactor();
  const auto serve = [=, this] {
    absl::Status done = absl::CancelledError("holdfast: the request was cancelled");
    for (int attempt = 0; attempt < kAttemptsMax && !context->IsCancelled(); ++attempt) {
      response->Clear();
      done = (this->*kWork)(*context, *request, response);
      if (!IsPlanConflict(done)) break;
    }
    parts_.StopIfDamaged(done);
    const int64_t revision = response->header().revision();
    FillClusterHeader(parts_.ids, parts_.node->status().term, response->mutable_header());
    response->mutable_header()->set_revision(revision);
    AddStore(context, parts_.machine->store_id());
    reactor->Finish(ToGrpc(done));
  };
  if (status = (this->*kPool).Post(serve, context->peer()); !status.ok()) {
    reactor->Finish(ToGrpc(status));
  }
  return reactor;
}

RolloutsService::RolloutsService(const RolloutParts& parts, std::string site,
                                 size_t max_request_bytes)
    : RpcService("holdfast.v1.Rollouts"),
      parts_(parts),
      site_(std::move(site)),
      max_request_bytes_(max_request_bytes) {
  using Self = RolloutsService;
  Serve("SetRule",
        &Self::Enqueue<&Self::SetRule, &Self::proposals_, v1::SetRuleRequest, v1::SetRuleResponse>);
  Serve("RemoveRule", &Self::Enqueue<&Self::RemoveRule, &Self::steering_, v1::RemoveRuleRequest,
                                     v1::RemoveRuleResponse>);
  Serve("SetLimits", &Self::Enqueue<&Self::SetLimits, &Self::proposals_, v1::SetLimitsRequest,
                                    v1::SetLimitsResponse>);
  Serve("SetSchemas", &Self::Enqueue<&Self::SetSchemas, &Self::schema_calls_, v1::SetSchemasRequest,
                                     v1::SetSchemasResponse>);
  Serve("CheckChanges", &Self::Enqueue<&Self::CheckChanges, &Self::schema_calls_,
                                       v1::CheckChangesRequest, v1::CheckChangesResponse>);
  Serve("CheckStored", &Self::Enqueue<&Self::CheckStored, &Self::schema_calls_,
                                      v1::CheckStoredRequest, v1::CheckStoredResponse>);
  Serve("Propose",
        &Self::Enqueue<&Self::Propose, &Self::proposals_, v1::ProposeRequest, v1::ProposeResponse>);
  Serve("Preview",
        &Self::Enqueue<&Self::Preview, &Self::reads_, v1::ProposeRequest, v1::PreviewResponse>);
  Serve("Steer", &Self::Enqueue<&Self::Steer, &Self::steering_, Order, v1::SteerResponse>);
  Serve("Plan", &Self::Enqueue<&Self::Plan, &Self::reads_, Order, v1::SteerPlan>);
  Serve("Status", &Self::Enqueue<&Self::Status, &Self::reads_, v1::RolloutStatusRequest,
                                 v1::RolloutStatusResponse>);
  Serve("CheckIn", &Self::CheckIn);
  Serve("MarkBad", &Self::MarkBad);
}

void RolloutsService::Stop() {
  proposals_.Stop();
  steering_.Stop();
  reads_.Stop();
  schema_calls_.Stop();
}

RolloutsService::Reactor* RolloutsService::CheckIn(CallContext* context,
                                                   const v1::CheckInRequest* request,
                                                   v1::CheckInResponse* response) {
  absl::Status status = parts_.admission->Admit(*context, Admission::Call::kRead);
  if (!status.ok()) return FinishWith(context, ToGrpc(status));
  // The order matters: each of these values is valid for whatever is read after it.
  const std::optional<absl::Duration> age = parts_.admission->Age();
  const int64_t revision = parts_.machine->applied_state().revision;
  const RolloutCache::State state = parts_.cache->Recent();
  const bool is_current = state->version == parts_.machine->staging_version();
  response->set_revision(is_current ? revision : state->revision);
  const CallerPermissions permissions = PermissionsOf(*context);
  const std::optional<v1::SiteCaller> caller = SiteCallerOf(*context, permissions);
  status = parts_.check_ins->HandleCheckIn(
      *state, *request,
      {.now = parts_.runtime->Now(),
       .peer = caller.has_value() ? caller->address() : context->peer(),
       .site = site_,
       .age = age,
       .incarnation = parts_.machine->incarnation(),
       .may_read =
           [&permissions](std::string_view prefix) { return permissions.CheckReadPrefix(prefix); }},
      response);
  return FinishWith(context, ToGrpc(status));
}

RolloutsService::Reactor* RolloutsService::MarkBad(CallContext* context,
                                                   const v1::MarkBadRequest* /*request*/,
                                                   v1::MarkBadResponse* /*response*/) {
  return FinishWith(context, ToGrpc(absl::FailedPreconditionError(
                                 "holdfast: only an agent can mark its mirror as bad: call the "
                                 "agent that the program reads from, or halt the rollout")));
}

absl::StatusOr<RolloutCache::State> RolloutsService::NewestState() const {
  if (absl::Status status = parts_.writer->CatchUp(); !status.ok()) return status;
  return parts_.cache->Current();
}

CallerPermissions RolloutsService::PermissionsOf(const CallContext& context) const {
  return parts_.admission->RightsOf(context.caller(), *parts_.machine);
}

absl::Status RolloutsService::Write(CallContext& context, RolloutPlan plan,
                                    etcdserverpb::ResponseHeader* header) const {
  plan.note.MergeFrom(RevisionMetadataOf(context));
  const absl::StatusOr<int64_t> revision = parts_.writer->Write(std::move(plan), context.caller());
  header->set_revision(revision.value_or(0));
  return revision.status();
}

absl::Status RolloutsService::SetRule(CallContext& context, const v1::SetRuleRequest& request,
                                      v1::SetRuleResponse* response) {
  const absl::StatusOr<v1::Rule> rule = CompleteRule(request.rule());
  if (!rule.ok()) return rule.status();
  absl::Status status = parts_.writer->CatchUp();
  if (status.ok()) status = MaySetRule(PermissionsOf(context), RuleKey(rule->prefix()));
  if (status.ok()) status = CheckNoCredentials(rule->prefix());
  if (!status.ok()) return status;
  const absl::StatusOr<RolloutCache::State> state = parts_.cache->Current();
  absl::StatusOr<RolloutPlan> plan = state.ok() ? PlanSetRule(**state, *rule) : state.status();
  if (!plan.ok()) return plan.status();
  plan->note.set_why(request.why());
  *response->mutable_rule() = *rule;
  return Write(context, *std::move(plan), response->mutable_header());
}

absl::Status RolloutsService::SetLimits(CallContext& context, const v1::SetLimitsRequest& request,
                                        v1::SetLimitsResponse* response) {
  absl::Status status = parts_.writer->CatchUp();
  if (status.ok())
    status = MaySetRule(PermissionsOf(context), LimitsKey(request.limits().prefix()));
  if (!status.ok()) return status;
  const LimitRules::Shared rules = parts_.machine->limits();
  const LimitRules none;
  absl::StatusOr<RolloutPlan> plan = PlanSetLimits(rules != nullptr ? *rules : none, request);
  return plan.ok() ? Write(context, *std::move(plan), response->mutable_header()) : plan.status();
}

absl::Status RolloutsService::CheckNoCredentials(const std::string& prefix) const {
  if (parts_.cache->Recent()->prefixes.contains(prefix)) return absl::OkStatus();
  const CredentialPrefixes found = parts_.censuses->FindCredentials(prefix, kCensusTimeout);
  if (found.empty()) return absl::OkStatus();
  return absl::FailedPreconditionError(fmt::format(
      "holdfast: {} cannot be staged, because {} mirrors keys of it as credentials, with a "
      "fail-closed policy or as accounts, and a revocation must take effect at once",
      base::EscapeForMessage(prefix), base::EscapeForMessage(found.begin()->second)));
}

absl::Status RolloutsService::RemoveRule(CallContext& context, const v1::RemoveRuleRequest& request,
                                         v1::RemoveRuleResponse* response) {
  const absl::StatusOr<RolloutCache::State> state = NewestState();
  if (!state.ok()) return state.status();
  absl::Status verdict = MaySetRule(PermissionsOf(context), RuleKey(request.prefix()));
  if (!verdict.ok()) return verdict;
  const auto found = (*state)->prefixes.find(request.prefix());
  if (found == (*state)->prefixes.end()) {
    const LimitRules::Shared limits = parts_.machine->limits();
    if (limits != nullptr && limits->FindExactly(request.prefix()) != nullptr)
      return absl::NotFoundError(
          "holdfast: the prefix is not staged: to remove its limits, add --limits");
    const SchemaRules::Shared schemas = parts_.machine->schemas();
    if (schemas != nullptr && schemas->table().contains(request.prefix()))
      return absl::NotFoundError(
          "holdfast: the prefix is not staged: to remove its schema, add --schema");
    return absl::NotFoundError(
        fmt::format("holdfast: there is no rule for '{}': `holdfastctl rule list` shows the rules",
                    base::EscapeForMessage(request.prefix())));
  }
  const StagedPrefix& staged = found->second;
  if (staged.current.has_value() && staged.current->state() == v1::Rollout::TRYING) {
    response->add_dropped(staged.current->id());
  }
  if (staged.waiting.has_value()) response->add_dropped(staged.waiting->id());
  RolloutPlan plan = PlanRemoveRule(staged);
  plan.note.set_why(request.why());
  return Write(context, std::move(plan), response->mutable_header());
}

absl::Status RolloutsService::Status(CallContext& context, const v1::RolloutStatusRequest& request,
                                     v1::RolloutStatusResponse* response) {
  if (request.past() < 0 || request.past() > kPastMax || request.id() < 0) {
    return absl::InvalidArgumentError(
        fmt::format("holdfast: past must be from 0 to {}, and id must not be negative", kPastMax));
  }
  if (request.differences() < 0 || request.differences() > kDifferencesMax) {
    return absl::InvalidArgumentError(
        fmt::format("holdfast: differences must be from 0 to {}", kDifferencesMax));
  }
  const absl::Duration began = parts_.runtime->Now();
  const auto age = request.serializable() ? parts_.admission->Age() : absl::ZeroDuration();
  const auto state = request.serializable() ? parts_.cache->Current() : NewestState();
  if (!state.ok()) return state.status();
  const Admission::Reading reading =
      parts_.admission->BeginReading(context.caller(), *parts_.machine);
  if (!reading.rights.CheckUser().ok()) return reading.rights.CheckUser();
  response->mutable_header()->set_revision(reading.view->applied().revision);
  for (const auto& [prefix, staged] : (*state)->prefixes) {
    if (!PrefixesOverlap(prefix, request.prefix())) continue;
    const auto rollouts = request.id() != 0 ? FindRollout(*reading.view, staged, request.id())
                                            : ListRollouts(*reading.view, staged,
                                                           static_cast<size_t>(request.past()));
    if (!rollouts.ok()) return rollouts.status();
    v1::RolloutStatusResponse::Prefix shown;
    for (const v1::Rollout& rollout : *rollouts) {
      if (!CheckScopePermission(reading.rights, AccessMode::kRead, rollout).ok()) continue;
      if (IsInProgress(rollout)) {
        *shown.mutable_progress() = CurrentProgress(rollout, began + kCensusTimeout);
      }
      v1::Rollout* const listed = shown.add_rollouts();
      *listed = WithoutInternalFields(rollout);
      ListActions(reading.rights, staged, rollout, listed);
      // The proposer can always see the rollout, but may not be allowed to read the old values.
      const std::string end = rollout.keys() == 1 ? "" : base::PrefixEnd(rollout.scope());
      if (request.differences() == 0 || rollout.state() > v1::Rollout::WATCHING ||
          !reading.rights.CheckKeys(AccessMode::kRead, storage::KeySpan::Of(rollout.scope(), end))
               .ok()) {
        continue;
      }
      absl::Status read = AddDifferences(*reading.view, request.differences(), listed);
      if (!read.ok()) return read;
    }
    // A caller that may read only the part that it asks for has to learn that this part is staged.
    const std::string& asked = request.prefix().starts_with(prefix) ? request.prefix() : prefix;
    if (shown.rollouts().empty() && !reading.rights.CheckReadPrefix(asked).ok()) continue;
    *shown.mutable_rule() = staged.rule;
    *response->add_prefixes() = std::move(shown);
  }
  if (request.limits()) {
    const auto is_shown = [&](const std::string& prefix) {
      return PrefixesOverlap(prefix, request.prefix()) &&
             (reading.rights.CheckReadPrefix(prefix).ok() ||
              MaySetRule(reading.rights, LimitsKey(prefix)).ok());
    };
    absl::Status listed = ListLimitedPrefixes(*parts_.machine, *reading.view, is_shown, response);
    if (!listed.ok()) return listed;
  }
  if (request.schemas()) ListSchemas(reading.rights, request.prefix(), response);
  AddFreshness(&context,
               age.has_value() ? std::optional(*age + parts_.runtime->Now() - began) : age,
               parts_.node->status().role == raft::Role::kLeader);
  return absl::OkStatus();
}

ControllerRound RolloutsService::CurrentRound(const v1::Rollout& rollout,
                                              absl::Duration deadline) const {
  // This leaves enough time for the members that respond, even if an unreachable one has used up
  // the deadline.
  constexpr absl::Duration kTimeoutMin = absl::Milliseconds(50);
  v1::CensusRequest census_request;
  census_request.set_rollout(rollout.id());
  return {.now = parts_.runtime->Now(),
          .censuses = parts_.censuses->Ask(
              census_request, std::max(deadline - parts_.runtime->Now(), kTimeoutMin))};
}

v1::RolloutProgress RolloutsService::CurrentProgress(const v1::Rollout& rollout,
                                                     absl::Duration deadline) const {
  v1::RolloutProgress progress = DecideAtOnce(rollout, CurrentRound(rollout, deadline)).progress;
  const int64_t elapsed_ms = absl::ToUnixMillis(parts_.runtime->WallTime()) - rollout.changed_ms();
  // So early in a rollout, it is normal that mirrors have not checked in yet.
  if (elapsed_ms >= 0 && absl::Milliseconds(elapsed_ms) < kFirstCheckInsWithin &&
      !progress.awaits_approval()) {
    progress.clear_waiting_for();
  }
  if (rollout.state() == v1::Rollout::WATCHING) {
    progress.set_left_ms(
        std::clamp<int64_t>(rollout.rule().watch_ms() - elapsed_ms, 0, rollout.rule().watch_ms()));
  }
  return progress;
}

}  // namespace holdfast::server
