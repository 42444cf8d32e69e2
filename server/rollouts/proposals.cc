// Implements the RPCs Propose and Preview (Rollout S3, S15).
#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "base/strings.h"
#include "base/user_text.h"
#include "server/apply/apply_staging.h"
#include "server/apply/limit_rules.h"
#include "server/apply/revision_metadata.h"
#include "server/request/admission.h"
#include "server/request/write_metadata.h"
#include "server/request/write_rates.h"
#include "server/rollouts/rollouts_service.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using StoreView = storage::MvccStore::View;

// Removes the failures and halts that the request overrides (Rollout S13).
void ForgetAsRequested(const v1::ProposeRequest& request, v1::Rollout* record) {
  if (record->failures().empty() || (!request.retry() && request.keeps_halts())) return;
  ChangeSet retried;
  for (const v1::KeyChange& one : request.changes())
    retried[one.key()] = one.deleted() ? std::nullopt : std::optional(one.value());
  (request.retry() ? ForgetFailuresOf : ForgetHaltsOf)(retried, record);
}

struct ResolvedProposal {
  ChangeSet changes;  // What the state machine would store for the request.
  ChangeSet waiting;  // The changes of the waiting proposal.
};

// Returns ResourceExhausted if the proposal is too large.
absl::StatusOr<ResolvedProposal> Resolve(const StoreView& view, const StagedPrefix& staged,
                                         const v1::ProposeRequest& request) {
  absl::Status too_large = absl::ResourceExhaustedError(
      fmt::format("a proposal can change at most {} keys with {} MiB, and delete {} ranges",
                  kProposalKeysMax, kProposalBytesMax >> 20, kProposalRangesMax));
  absl::StatusOr<ChangeSet> waiting = ChangeSet();
  if (staged.waiting.has_value()) waiting = ReadChangeSet(RangesOf(view), staged.waiting->id());
  if (!waiting.ok()) return waiting.status();
  ResolvedProposal resolved = {.changes = {}, .waiting = *std::move(waiting)};
  ChangeSet& changes = resolved.changes;
  int ranges = 0;
  for (const v1::KeyChange& one : request.changes()) {
    if (one.range_end().empty()) {
      changes[one.key()] = one.deleted() ? std::nullopt : std::optional(one.value());
      continue;
    }
    storage::RangeResult found;
    absl::Status read = view.Range({.key = one.key(),
                                    .range_end = one.range_end(),
                                    .limit = kProposalKeysMax,
                                    .keys_only = true},
                                   &found);
    if (!read.ok()) return read;
    if (found.more || ++ranges > kProposalRangesMax) return too_large;
    for (const storage::KeyValue& record : found.kvs) changes[record.key] = std::nullopt;
    const bool is_open = one.range_end() == storage::KeySpan::kZero;
    const auto delete_keys_of = [&](const ChangeSet& set) {
      for (auto entry = set.lower_bound(one.key());
           entry != set.end() && (is_open || entry->first < one.range_end()); ++entry)
        changes[entry->first] = std::nullopt;
    };
    delete_keys_of(changes);
    delete_keys_of(resolved.waiting);
    if (staged.in_progress() != nullptr) delete_keys_of(*staged.changes);
    if (std::ssize(changes) > kProposalKeysMax) return too_large;
  }
  int64_t bytes = 0;
  for (const auto& [key, value] : changes)
    bytes += std::ssize(key) + (value.has_value() ? std::ssize(*value) : 0);
  if (std::ssize(changes) > kProposalKeysMax || bytes > kProposalBytesMax) return too_large;
  return resolved;
}

// As in the state machine, a prefix that has both guards stands in for those of the mirrors.
bool IsAccepted(const v1::ProposeRequest& request, const ChangeSet& changes,
                const LimitRules::Shared& limits) {
  if (changes.empty()) return request.accept();
  const std::string& first = changes.begin()->first;
  const std::string_view scope(first.begin(),
                               std::ranges::mismatch(first, changes.rbegin()->first).in1);
  bool is_accepted = request.accept();
  for (const auto* rule = limits != nullptr ? limits->Find(scope) : nullptr; rule != nullptr;
       rule = rule->outer)
    is_accepted |= rule->has_both_guards();
  return is_accepted;
}

// Returns whether the waiting proposal is what the request would store, and can still start.
bool RepeatsWaiting(const StoreView& view, const StagedPrefix& staged,
                    const v1::ProposeRequest& request, uint64_t proposer,
                    const KvStateMachine& machine) {
  if (!staged.waiting.has_value()) return false;
  const v1::Rollout& waiting = *staged.waiting;
  if (waiting.plain() || waiting.proposer_id() != proposer ||
      waiting.incarnation() != machine.incarnation())
    return false;
  const absl::StatusOr<ResolvedProposal> resolved = Resolve(view, staged, request);
  if (!resolved.ok() || resolved->changes.empty() || resolved->changes != resolved->waiting ||
      waiting.accept() != IsAccepted(request, resolved->changes, machine.limits()))
    return false;
  const absl::StatusOr<std::string> conflict =
      RolloutPlanner(view, staged, waiting.incarnation(), /*now_ms=*/0)
          .DescribeChangeSince(resolved->waiting, waiting.id());
  return conflict.ok() && conflict->empty();
}

// Returns why the proposal would be rejected, or halted at its start, or an empty string.
absl::StatusOr<std::string> WhyNotProposed(const StoreView& view, const StagedPrefix& staged,
                                           const RolloutPlanner& planner,
                                           const v1::ProposeRequest& request,
                                           const LimitRules::Shared& limits) {
  const absl::StatusOr<ResolvedProposal> resolved = Resolve(view, staged, request);
  if (absl::IsResourceExhausted(resolved.status()))
    return std::string(base::Message(resolved.status()));
  if (!resolved.ok()) return resolved.status();
  const std::string prefix = base::EscapeForMessage(staged.rule.prefix());
  const auto is_inside = [&](const auto& one) {
    return one.first.starts_with(staged.rule.prefix());
  };
  if (!std::ranges::all_of(resolved->changes, is_inside))
    return fmt::format("{} is staged, and a proposal cannot also change keys outside it", prefix);
  const auto is_covered = [&](const auto& one) { return resolved->changes.contains(one.first); };
  if (!std::ranges::all_of(resolved->waiting, is_covered))
    return fmt::format("another proposal is already waiting to change other keys of {}", prefix);
  const absl::StatusOr<ChangeSet> differences = planner.DifferencesOf(resolved->changes);
  if (!differences.ok()) return differences.status();
  if (differences->empty()) return "";
  v1::Rollout record = staged.current.value_or(v1::Rollout());
  record.set_accept(IsAccepted(request, resolved->changes, limits));
  ForgetAsRequested(request, &record);
  return planner.WhyNotTried(*differences, record);
}

}  // namespace

absl::StatusOr<etcdserverpb::TxnRequest> RolloutsService::WritesOf(
    const google::protobuf::RepeatedPtrField<v1::KeyChange>& changes) {
  if (changes.empty()) {
    return absl::InvalidArgumentError("holdfast: the request has no changes");
  }
  etcdserverpb::TxnRequest txn;
  for (const v1::KeyChange& change : changes) {
    if (change.key().empty()) return ErrEmptyKey();
    if (change.deleted() ? !change.value().empty() : !change.range_end().empty()) {
      return absl::InvalidArgumentError(
          "holdfast: a change has either a value, or `deleted` and perhaps a range_end");
    }
    if (change.deleted()) {
      etcdserverpb::DeleteRangeRequest* const range =
          txn.add_success()->mutable_request_delete_range();
      range->set_key(change.key());
      range->set_range_end(change.range_end());
    } else {
      etcdserverpb::PutRequest* const put = txn.add_success()->mutable_request_put();
      put->set_key(change.key());
      put->set_value(change.value());
    }
  }
  return txn;
}

void RolloutsService::StartIfIdle(const std::string& key) const {
  const absl::StatusOr<RolloutCache::State> state = parts_.cache->Current();
  const StagedPrefix* const staged = state.ok() ? (*state)->Find(key) : nullptr;
  if (staged == nullptr || staged->in_progress() != nullptr || !staged->waiting.has_value()) return;
  // If this fails, the leader starts it.
  parts_.writer->StartWaiting(*staged).IgnoreError();
}

absl::Status RolloutsService::Propose(CallContext& context, const v1::ProposeRequest& request,
                                      v1::ProposeResponse* response) {
  absl::StatusOr<etcdserverpb::TxnRequest> writes = WritesOf(request.changes());
  if (!writes.ok()) return writes.status();
  const absl::StatusOr<RolloutCache::State> state = NewestState();
  if (!state.ok()) return state.status();
  if (absl::Status verdict = PermissionsOf(context).CheckRequest(*writes); !verdict.ok())
    return verdict;
  const std::string& key = request.changes(0).key();
  // Without a rule the cluster version may be too low for proposals, and the writes would then be
  // executed directly.
  const StagedPrefix* const staged = (*state)->Find(key);
  if (staged == nullptr) return NotStaged(key);
  absl::Status rate = parts_.admission->CheckRate(context.caller(), *writes, *parts_.machine);
  RateRejection::AddTrailers(rate, &context);
  if (!rate.ok()) return rate;
  command::v1::Command command;
  command.mutable_txn()->Swap(&*writes);
  command.set_staging(request.accept() ? command::v1::ACCEPTED_PROPOSAL : command::v1::PROPOSAL);
  command.set_note(
      EncodeWithTime(RevisionMetadataOf(context, request.why()), parts_.runtime->WallTime()));
  if (absl::Status credentials_check =
          CheckNoCredentialWrite(command, parts_.credential_prefixes->Get());
      !credentials_check.ok())
    return credentials_check;
  if (staged->current.has_value()) {
    v1::Rollout record = *staged->current;
    ForgetAsRequested(request, &record);
    if (record.failures_size() < staged->current->failures_size()) {
      absl::Status forgot = PlanAndWrite(
          context, *staged, [&](const RolloutPlanner& planner) { return planner.Update(record); },
          response->mutable_header(), &record);
      if (!forgot.ok()) return forgot;
    }
  }
  response->set_prefix(staged->rule.prefix());
  // A repetition must not replace the proposal, because its first caller may be following it.
  const std::shared_ptr<storage::MvccStore> store = parts_.machine->store();
  if (RepeatsWaiting(*store->NewView(), *staged, request, context.caller().user_id,
                     *parts_.machine)) {
    response->mutable_header()->set_revision((*state)->revision);
    response->set_id(staged->waiting.value_or(v1::Rollout()).id());
    return absl::OkStatus();
  }
  auto header = parts_.writer->Propose(command, context.caller());
  // If two proposals arrive at the same moment, the first may still occupy the slot for the waiting
  // proposal.
  if (absl::IsFailedPrecondition(header.status())) {
    StartIfIdle(key);
    header = parts_.writer->Propose(command, context.caller());
  }
  if (!header.ok()) return header.status();
  StartIfIdle(key);
  response->mutable_header()->set_revision(header->revision());
  response->set_id(header->holdfast_rollout());
  return absl::OkStatus();
}

// A job that checks a pull request often may only read, so that permission is enough.
absl::Status RolloutsService::Preview(CallContext& context, const v1::ProposeRequest& request,
                                      v1::PreviewResponse* response) {
  absl::StatusOr<etcdserverpb::TxnRequest> writes = WritesOf(request.changes());
  if (!writes.ok()) return writes.status();
  const absl::StatusOr<RolloutCache::State> state = NewestState();
  if (!state.ok()) return state.status();
  const Admission::Reading reading =
      parts_.admission->BeginReading(context.caller(), *parts_.machine);
  for (const v1::KeyChange& one : request.changes()) {
    absl::Status may_read = reading.rights.CheckKeys(
        AccessMode::kRead, storage::KeySpan::Of(one.key(), one.range_end()));
    if (!may_read.ok()) return may_read;
  }
  response->mutable_header()->set_revision(reading.view->applied().revision);
  response->set_may_write(reading.rights.CheckRequest(*writes).ok());
  response->set_max_request_bytes(static_cast<int64_t>(max_request_bytes_));
  const StagedPrefix* const staged = (*state)->Find(request.changes(0).key());
  const bool adds_data = !std::ranges::all_of(request.changes(), &v1::KeyChange::deleted);
  command::v1::Command command;
  command.mutable_txn()->Swap(&*writes);
  const auto is_staged = [&](const v1::KeyChange& one) {
    return (*state)->Find(one.key()) != nullptr;
  };
  response->set_may_push(std::ranges::none_of(request.changes(), is_staged) ||
                         MayPush(reading.rights).ok());
  absl::Status refusal = parts_.admission->CheckSpace(context.caller(), command.ByteSizeLong());
  if (adds_data) response->set_refusal(std::string(base::Message(refusal)));
  refusal.Update(staged == nullptr
                     ? NotStaged(request.changes(0).key())
                     : CheckNoCredentialWrite(command, parts_.credential_prefixes->Get()));
  response->set_proposal_refusal(std::string(base::Message(refusal)));
  if (staged == nullptr || !refusal.ok()) return absl::OkStatus();

  const RolloutPlanner planner(*reading.view, *staged, parts_.machine->incarnation(),
                               absl::ToUnixMillis(parts_.runtime->WallTime()));
  const absl::StatusOr<std::string> why =
      WhyNotProposed(*reading.view, *staged, planner, request, parts_.machine->limits());
  response->set_proposal_refusal(why.value_or(""));
  return why.status();
}

}  // namespace holdfast::server
