// Implements the RPCs SetSchemas, CheckChanges and CheckStored (Schemas J1, J5).
#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "base/prefix_end.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/schema_keys.h"
#include "server/apply/apply_staging.h"
#include "server/apply/cluster_version.h"
#include "server/apply/credential_prefixes.h"
#include "server/apply/kv_validate.h"
#include "server/apply/marker_keys.h"
#include "server/apply/marker_writes.h"
#include "server/apply/schema_check.h"
#include "server/request/write_metadata.h"
#include "server/request/write_rates.h"
#include "server/rollouts/rollouts_service.h"
#include "server/rollouts/rules.h"

namespace holdfast::server {
namespace {

using SchemaList = google::protobuf::RepeatedPtrField<v1::Schema>;
using KeyChanges = google::protobuf::RepeatedPtrField<v1::KeyChange>;
using Misfits = google::protobuf::RepeatedPtrField<v1::Misfit>;

// A page of CheckStored ends at the first of these.
constexpr int kMisfitsPerPage = 1000;
constexpr int64_t kStepsPerPage = 50'000'000;
constexpr size_t kStepsPerStoredKey = 200;
constexpr size_t kStoredBytesPerRead = size_t{1} << 20;

constexpr const char* kKeyIsRequired = "it must exist";

absl::Status InvalidSchema(std::string_view key, std::string_view why) {
  return absl::InvalidArgumentError(
      fmt::format("holdfast: the schema of '{}' cannot be set: {}; nothing was changed",
                  base::EscapeForMessage(key), why));
}

std::string RangeEndOf(const std::string& schema_key) {
  return protocol::IsSchemaPrefix(schema_key) ? base::PrefixEnd(schema_key) : "";
}

bool CoversKeysUnder(std::string_view schema_key, std::string_view prefix) {
  return schema_key.starts_with(prefix) || protocol::SchemaCovers(schema_key, prefix);
}

absl::StatusOr<std::shared_ptr<const StoredSchema>> CompileRequested(const v1::Schema& requested) {
  const std::string& key = requested.key();
  if (key.empty() || key.size() > kRulePrefixBytesMax)
    return InvalidSchema(key, fmt::format("its key must have 1 to {} bytes", kRulePrefixBytesMax));
  if (CoversKeysUnder(key, kMembersPrefix))
    return InvalidSchema(key, fmt::format("members keep their own keys in {}", kMembersPrefix));
  for (const std::string_view credentials : kWellKnownCredentialPrefixes) {
    if (!CoversKeysUnder(key, credentials)) continue;
    return InvalidSchema(
        key, fmt::format("it overlaps {}, where nothing may refuse a revocation", credentials));
  }
  absl::StatusOr<std::unique_ptr<const JsonSchema>> compiled =
      JsonSchema::Compile(requested.json());
  if (!compiled.ok()) return InvalidSchema(key, base::Message(compiled.status()));
  if ((*compiled)->must_exist() && protocol::IsSchemaPrefix(key))
    return InvalidSchema(key, "only a single key can be required to exist, and not a prefix");
  v1::Schema record;
  record.set_key(key);
  record.set_json((*compiled)->text());
  record.set_must_exist((*compiled)->must_exist());
  record.set_patterns((*compiled)->patterns());
  return std::make_shared<StoredSchema>(std::move(record), /*revision=*/0, *std::move(compiled));
}

// Returns the schemas that there would be after the changes. `current` may be null.
absl::StatusOr<SchemaRules> SchemasAfter(const SchemaRules* current, const SchemaList& changes) {
  SchemaRules::Table table = current != nullptr ? current->table() : SchemaRules::Table();
  std::set<std::string_view> named;
  for (const v1::Schema& one : changes) {
    if (!named.insert(one.key()).second) return InvalidSchema(one.key(), "it is named twice");
    table.erase(one.key());
  }
  size_t bytes = 0;
  int patterns = 0;
  const auto count = [&](const StoredSchema& schema) {
    bytes += schema.key().size() + schema.record().json().size();
    patterns += schema.record().patterns();
  };
  for (const auto& entry : table) count(*entry.second);
  for (const v1::Schema& one : changes) {
    if (one.json().empty()) continue;
    const auto schema = CompileRequested(one);
    if (!schema.ok()) return schema.status();
    table.emplace(one.key(), *schema);
    count(**schema);
    if (table.size() <= kSchemasMax && bytes <= kAllSchemasBytesMax && patterns <= kPatternsMax)
      continue;
    return absl::ResourceExhaustedError(
        fmt::format("holdfast: a cluster can have {} schemas, with {} MiB and {} patterns in all; "
                    "nothing was changed: remove some, or let one schema cover a prefix",
                    kSchemasMax, kAllSchemasBytesMax >> 20, kPatternsMax));
  }
  return SchemaRules(std::move(table));
}

struct RefusedChange {
  const v1::KeyChange* change = nullptr;
  const StoredSchema* schema = nullptr;
  std::string reason;
};

// Unlike the state machine, it also refuses the deletion of a required key that is absent.
absl::StatusOr<std::vector<RefusedChange>> FindRefused(const SchemaRules& schemas,
                                                       const KeyChanges& changes) {
  size_t bytes = 0;
  for (const v1::KeyChange& change : changes) {
    if (!change.range_end().empty())
      return absl::InvalidArgumentError("holdfast: each change must name a single key");
    bytes += change.key().size() + change.value().size();
  }
  StepBudget budget = StepBudget::ForBytes(bytes);
  std::vector<RefusedChange> refused;
  for (const v1::KeyChange& change : changes) {
    for (const StoredSchema* const schema : schemas.Find(change.key())) {
      std::optional<std::string> reason;
      if (!change.deleted()) reason = schema->Check(change.key(), change.value(), &budget);
      if (change.deleted() && schema->record().must_exist()) reason = kKeyIsRequired;
      if (!reason.has_value()) continue;
      refused.push_back({&change, schema, *std::move(reason)});
      break;
    }
  }
  return refused;
}

absl::Status CheckAllFit(const SchemaRules& schemas, const KeyChanges& changes) {
  const auto refused = FindRefused(schemas, changes);
  if (!refused.ok() || refused->empty()) return refused.status();
  const auto& [change, schema, reason] = refused->front();
  return change->deleted() ? ErrRequiredKey(change->key())
                           : ErrMisfit(change->key(), schema->key(), reason);
}

void AddMisfit(const std::string& key, std::string reason, Misfits* misfits) {
  v1::Misfit& misfit = *misfits->Add();
  misfit.set_key(key);
  misfit.set_reason(std::move(reason));
}

// Checks one schema's keys from `next_key` on, and empties that once it has checked them all.
absl::Status CheckKeysOf(const StoredSchema& schema, const storage::MvccStore::View& view,
                         int64_t after_revision, StepBudget* page,
                         v1::CheckStoredResponse* response) {
  std::string& next_key = *response->mutable_next_key();
  for (bool more = true; more;) {
    storage::RangeResult found;
    absl::Status read = view.Range({.key = next_key,
                                    .range_end = RangeEndOf(schema.key()),
                                    .limit = kMisfitsPerPage,
                                    .page_bytes = kStoredBytesPerRead},
                                   &found);
    if (!read.ok()) return read;
    if (found.kvs.empty() && schema.record().must_exist())
      AddMisfit(schema.key(), kKeyIsRequired, response->mutable_misfits());
    for (const storage::KeyValue& record : found.kvs) {
      next_key = record.key;
      if (page->is_exceeded() || response->misfits_size() >= kMisfitsPerPage)
        return absl::OkStatus();
      StepBudget budget = StepBudget::ForBytes(record.value.size());
      if (record.mod_revision > after_revision) {
        if (std::optional<std::string> reason = schema.Check(record.key, record.value, &budget))
          AddMisfit(record.key, *std::move(reason), response->mutable_misfits());
      }
      page->Spend(kStepsPerStoredKey + record.value.size() + static_cast<size_t>(budget.spent()));
    }
    next_key.push_back('\0');
    more = found.more;
  }
  next_key.clear();
  return absl::OkStatus();
}

void AddUnchangedPrefix(const v1::SetSchemasRequest& request, etcdserverpb::TxnRequest* txn) {
  if (request.unchanged_prefix().empty()) return;
  etcdserverpb::Compare& unchanged = *txn->add_compare();
  unchanged.set_key(request.unchanged_prefix());
  unchanged.set_range_end(base::PrefixEnd(request.unchanged_prefix()));
  unchanged.set_target(etcdserverpb::Compare::MOD);
  unchanged.set_result(etcdserverpb::Compare::LESS);
  unchanged.set_mod_revision(std::min(request.unchanged_since(), INT64_MAX - 1) + 1);
}

// Adds the writes of the schemas' records, and what the state machine needs to know about them.
void AddSchemaRecords(const SchemaList& changes, const SchemaRules* before,
                      const SchemaRules& after, command::v1::Command* command) {
  for (const v1::Schema& one : changes) {
    const auto schema = after.table().find(one.key());
    schema == after.table().end()
        ? AddDelete(SchemaKey(one.key()), command->mutable_txn())
        : AddPut(SchemaKey(one.key()), EncodeMarker(schema->second->record()),
                 command->mutable_txn());
  }
  command->mutable_schema_check()->set_changes_schemas(true);
  command->mutable_schema_check()->set_revision(before != nullptr ? before->revision() : 0);
}

// A new or just upgraded cluster takes a moment to raise its version (version_raiser.h).
absl::Status AwaitSchemaVersion(const KvStateMachine& machine, base::Runtime& runtime) {
  constexpr absl::Duration kWaitMax = absl::Seconds(3);
  constexpr absl::Duration kPoll = absl::Milliseconds(20);
  for (const absl::Duration end = runtime.Now() + kWaitMax; runtime.Now() < end;
       runtime.Sleep(kPoll)) {
    if (VersionRules::Of(machine.level()).enforces_schemas) return absl::OkStatus();
  }
  return absl::FailedPreconditionError(
      fmt::format("holdfast: schemas need cluster version 11, and this cluster has {}; nothing was "
                  "changed: upgrade and start all members",
                  machine.level()));
}

}  // namespace

absl::Status RolloutsService::SetSchemas(CallContext& context, const v1::SetSchemasRequest& request,
                                         v1::SetSchemasResponse* response) {
  if (request.schemas().empty())
    return absl::InvalidArgumentError("holdfast: the request names no schema");
  const auto is_reserved = [](const v1::KeyChange& one) { return IsStagingKey(one.key()); };
  if (std::ranges::any_of(request.changes(), is_reserved))
    return absl::InvalidArgumentError("holdfast: a change names a key that is reserved for rules");
  command::v1::Command command;
  etcdserverpb::TxnRequest& txn = *command.mutable_txn();
  if (!request.changes().empty()) {
    absl::StatusOr<etcdserverpb::TxnRequest> writes = WritesOf(request.changes());
    if (!writes.ok()) return writes.status();
    txn = *std::move(writes);
    txn.set_holdfast_accept(request.accept());
    txn.set_holdfast_push(request.push());
  }
  AddUnchangedPrefix(request, &txn);
  absl::Status status = CheckTxn(txn, {.max_ops = INT32_MAX});
  if (status.ok()) status = parts_.writer->CatchUp();
  const CallerPermissions permissions = PermissionsOf(context);
  for (const v1::Schema& one : request.schemas())
    if (status.ok()) status = MaySetRule(permissions, SchemaKey(one.key()));
  if (status.ok()) status = permissions.CheckRequest(txn);
  if (status.ok()) status = AwaitSchemaVersion(*parts_.machine, *parts_.runtime);
  if (status.ok()) status = parts_.admission->CheckRevocations(command);
  if (!status.ok()) return status;

  const SchemaRules::Shared before = parts_.machine->schemas();
  const absl::StatusOr<SchemaRules> after = SchemasAfter(before.get(), request.schemas());
  status = after.ok() ? CheckAllFit(*after, request.changes()) : after.status();
  if (status.ok()) status = parts_.admission->CheckRate(context.caller(), txn, *parts_.machine);
  RateRejection::AddTrailers(status, &context);
  if (!status.ok()) return status;

  AddSchemaRecords(request.schemas(), before.get(), *after, &command);
  command::v1::Note note = RevisionMetadataOf(context, request.why());
  if (request.changes().empty()) note.set_kind(command::v1::Note::RULE);
  command.set_note(EncodeWithTime(note, parts_.runtime->WallTime()));
  MarkIfPush(&command);
  if (!Puts(txn) && request.changes().empty()) {
    // In a full store, a schema may be what forbids the deletion that would make room.
    command.set_with_marks(true);
    command.set_staging(command::v1::ROLLOUT_END);
  }
  const auto header = parts_.writer->Propose(std::move(command), context.caller());
  if (IsOutdatedSchemaCheck(header.status())) return ErrPlanConflict();
  if (IsPlanConflict(header.status())) return absl::OkStatus();
  if (!header.ok()) return header.status();
  response->mutable_header()->set_revision(header->revision());
  response->set_succeeded(true);
  return absl::OkStatus();
}

// A job that checks a pull request often may only read, and an editor may only write.
absl::Status RolloutsService::CheckChanges(CallContext& context,
                                           const v1::CheckChangesRequest& request,
                                           v1::CheckChangesResponse* response) {
  if (absl::Status status = parts_.writer->CatchUp(); !status.ok()) return status;
  const CallerPermissions permissions = PermissionsOf(context);
  if (absl::Status user = permissions.CheckUser(); !user.ok()) return user;
  for (const v1::KeyChange& change : request.changes()) {
    const auto key = storage::KeySpan::Of(change.key(), "");
    if (permissions.CheckKeys(AccessMode::kWrite, key).ok()) continue;
    if (absl::Status read = permissions.CheckKeys(AccessMode::kRead, key); !read.ok()) return read;
  }
  response->mutable_header()->set_revision(parts_.machine->applied_state().revision);
  const auto schemas = SchemasAfter(parts_.machine->schemas().get(), request.schemas());
  if (!schemas.ok()) return schemas.status();
  auto refused = FindRefused(*schemas, request.changes());
  if (!refused.ok()) return refused.status();
  for (RefusedChange& one : *refused)
    AddMisfit(one.change->key(), std::move(one.reason), response->mutable_misfits());
  return absl::OkStatus();
}

absl::Status RolloutsService::CheckStored(CallContext& context,
                                          const v1::CheckStoredRequest& request,
                                          v1::CheckStoredResponse* response) {
  absl::Status status = parts_.writer->CatchUp();
  if (status.ok()) status = PermissionsOf(context).CheckUser();
  if (status.ok()) status = AwaitSchemaVersion(*parts_.machine, *parts_.runtime);
  if (!status.ok()) return status;
  const Admission::Reading reading =
      parts_.admission->BeginReading(context.caller(), *parts_.machine);
  response->mutable_header()->set_revision(reading.view->applied().revision);
  StepBudget page(kStepsPerPage);
  for (const v1::Schema& one : request.schemas()) {
    if (page.is_exceeded() || response->misfits_size() >= kMisfitsPerPage) break;
    if (!one.json().empty()) {
      // The reasons tell something about the values.
      const std::string end = RangeEndOf(one.key());
      status = reading.rights.CheckKeys(AccessMode::kRead, storage::KeySpan::Of(one.key(), end));
      const auto schema = status.ok() ? CompileRequested(one) : status;
      if (!schema.ok()) return schema.status();
      const bool continues =
          response->finished() == 0 && protocol::SchemaCovers(one.key(), request.from_key());
      response->set_next_key(continues ? request.from_key() : one.key());
      status = CheckKeysOf(**schema, *reading.view, request.after_revision(), &page, response);
      if (!status.ok() || !response->next_key().empty()) return status;
      constexpr size_t kStepsPerCompiledPattern = 100'000;
      page.Spend(kStepsPerCompiledPattern * static_cast<size_t>((*schema)->record().patterns()));
    }
    response->set_finished(response->finished() + 1);
  }
  return absl::OkStatus();
}

void RolloutsService::ListSchemas(const CallerPermissions& permissions, const std::string& prefix,
                                  v1::RolloutStatusResponse* response) const {
  const SchemaRules::Shared schemas = parts_.machine->schemas();
  if (schemas == nullptr) return;
  for (const auto& [key, schema] : schemas->table()) {
    if (!CoversKeysUnder(key, prefix)) continue;
    // A caller that may read only the part that it asks for has to learn what applies to that part.
    const std::string& asked = key.starts_with(prefix) ? key : prefix;
    const std::string end = RangeEndOf(asked);
    if (permissions.CheckKeys(AccessMode::kRead, storage::KeySpan::Of(asked, end)).ok() ||
        MaySetRule(permissions, SchemaKey(key)).ok()) {
      *response->add_schemas() = schema->record();
    }
  }
}

}  // namespace holdfast::server
