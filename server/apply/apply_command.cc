#include "server/apply/apply_command.h"

#include <optional>
#include <string>
#include <utility>

#include "base/check.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "server/apply/apply_auth.h"
#include "server/apply/apply_check.h"
#include "server/apply/apply_lease.h"
#include "server/apply/apply_proposal.h"
#include "server/apply/apply_session.h"
#include "server/apply/apply_staging.h"
#include "server/apply/cluster_version.h"
#include "server/apply/epochs.h"
#include "server/apply/kv_codec.h"
#include "server/apply/kv_validate.h"
#include "server/apply/lease_record.h"
#include "server/apply/limit_check.h"
#include "server/apply/revision_metadata.h"
#include "server/apply/schema_check.h"
#include "server/apply/txn_execution.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using command::v1::Command;
using storage::MvccStore;

absl::StatusOr<bool> FoundLease(const absl::StatusOr<std::optional<std::string>>& record) {
  if (!record.ok()) return record.status();
  return record->has_value();
}

class WriterReader : public KvReader {
 public:
  explicit WriterReader(const MvccStore::Writer& writer) : writer_(writer) {}
  int64_t revision() const override { return writer_.revision(); }
  int64_t compact_revision() const override { return writer_.compact_revision(); }
  absl::StatusOr<std::optional<storage::KeyValue>> Get(std::string_view key) const override {
    return writer_.Get(key);
  }
  absl::Status Range(const storage::RangeOptions& options,
                     storage::RangeResult* result) const override {
    return writer_.Range(options, result);
  }
  absl::StatusOr<bool> LeaseExists(int64_t lease) const override {
    return FoundLease(writer_.GetMeta(LeaseMetaKey(lease)));
  }

 private:
  const MvccStore::Writer& writer_;
};

class ViewReader : public KvReader {
 public:
  ViewReader(const MvccStore::View& view, const std::function<bool(size_t)>& take,
             size_t record_overhead)
      : view_(view), take_(take), record_overhead_(record_overhead) {}
  int64_t revision() const override { return view_.applied().revision; }
  int64_t compact_revision() const override { return view_.applied().compact_revision; }
  absl::StatusOr<std::optional<storage::KeyValue>> Get(std::string_view key) const override {
    return view_.Get(key);
  }
  absl::Status Range(const storage::RangeOptions& options,
                     storage::RangeResult* result) const override {
    storage::RangeOptions counted = options;
    counted.take = take_;
    counted.record_overhead = options.range_end.empty() ? 0 : record_overhead_;
    counted.may_shorten = true;
    return view_.Range(counted, result);
  }
  absl::StatusOr<bool> LeaseExists(int64_t lease) const override {
    return FoundLease(view_.GetMeta(LeaseMetaKey(lease)));
  }

 private:
  const MvccStore::View& view_;
  const std::function<bool(size_t)>& take_;
  const size_t record_overhead_;
};

ApplyResult Refused(absl::Status status) { return {std::move(status), nullptr}; }

// Prepare, then run in one revision. `prepare(execution)` and `run(execution, response)` are the
// two halves of the operation; `response` is null if nobody waits.
template <class Response, class Prepare, class Run>
absl::StatusOr<ApplyResult> Execute(const Command& command, const PrefixCounts* counts,
                                    SchemaCheck* schemas, bool want_answer,
                                    MvccStore::Writer& writer, Prepare prepare, Run run) {
  const WriterReader reader(writer);
  TxnExecution execution(reader, &writer, kMaxTxnAnswerBytes);
  const auto limits = LimitCheck::IsNeeded(command, counts)
                          ? std::make_unique<LimitCheck>(command, *counts, writer)
                          : nullptr;
  execution.set_limits(limits.get());
  execution.set_schemas(schemas);
  absl::Status status = prepare(execution);
  if (status.ok() && limits != nullptr) status = limits->Finish();
  if (!status.ok()) {
    if (!execution.fatal().ok()) return execution.fatal();
    if (limits != nullptr && !limits->disk_status().ok()) return limits->disk_status();
    if (schemas != nullptr && !schemas->disk_status().ok()) return schemas->disk_status();
    return Refused(std::move(status));
  }
  auto response = want_answer ? std::make_unique<Response>() : nullptr;
  writer.BeginRevision();
  const absl::Status ran = run(execution, response.get());
  writer.EndRevision();
  if (!ran.ok()) {
    // Something may have been written by now: a refusal would leave half a command behind.
    return execution.fatal().ok()
               ? absl::InternalError("a command failed after it had passed validation")
               : execution.fatal();
  }
  if (response != nullptr) response->mutable_header()->set_revision(writer.revision());
  return ApplyResult{absl::OkStatus(), std::move(response)};
}

absl::StatusOr<ApplyResult> ApplyCompaction(const etcdserverpb::CompactionRequest& request,
                                            bool want_answer, MvccStore::Writer& writer) {
  if (request.revision() <= writer.compact_revision()) return Refused(ErrCompacted());
  if (request.revision() > writer.revision()) return Refused(ErrFutureRev());
  if (absl::Status status = writer.Compact(request.revision()); !status.ok()) return status;
  auto response = want_answer ? std::make_unique<etcdserverpb::CompactionResponse>() : nullptr;
  if (response != nullptr) response->mutable_header()->set_revision(writer.revision());
  return ApplyResult{absl::OkStatus(), std::move(response)};
}

// The member that took a correction has charged it to its reserve (request/space_reserve.h).
bool PassesNoSpace(const Command& command, uint32_t cluster_version) {
  if (command.staging() != command::v1::NOT_STAGING)
    return command.staging() == command::v1::ROLLOUT_END;
  return VersionRules::Of(cluster_version).lets_corrections_pass &&
         (command.with_marks() || !PushReason(command).empty());
}

// nullopt: no alarm forbids it.
std::optional<absl::Status> RefusedByAlarm(const Command& command, const AlarmSet& alarms,
                                           uint32_t cluster_version) {
  if (alarms.alarms().empty()) return std::nullopt;
  switch (command.op_case()) {
    case Command::kPut:
    case Command::kTxn:
    case Command::kSessionOpen:
    case Command::kLeaseGrant: {
      if (alarms.all_corrupt()) return ErrCorrupt();
      const bool grows =
          (!command.has_txn() || Puts(command.txn())) && !PassesNoSpace(command, cluster_version);
      if (grows && alarms.no_space()) return ErrNoSpace();
      return std::nullopt;
    }
    case Command::kDeleteRange:
    case Command::kCompaction:
    case Command::kRaiseRevision:
    case Command::kExpire:
    case Command::kSessionClose:
    case Command::kLeaseRevoke:
      if (alarms.all_corrupt()) return ErrCorrupt();
      return std::nullopt;
    default:
      return std::nullopt;
  }
}

absl::StatusOr<ApplyResult> ApplyAlarm(const command::v1::Alarm& request,
                                       const ApplyContext& context, MvccStore::Writer& writer) {
  using Action = command::v1::Alarm;
  const auto type = static_cast<AlarmType>(request.type());
  const AlarmSet::Alarm alarm = {request.member_id(), type};
  const bool named = type == AlarmType::kNoSpace || type == AlarmType::kCorrupt;
  auto response = std::make_unique<etcdserverpb::AlarmResponse>();
  const auto answer = [&response](const AlarmSet::Alarm& one) {
    etcdserverpb::AlarmMember* out = response->add_alarms();
    out->set_memberid(one.first);
    out->set_alarm(static_cast<etcdserverpb::AlarmType>(one.second));
  };
  response->mutable_header()->set_revision(writer.revision());
  switch (request.action()) {
    case Action::GET:
      for (const AlarmSet::Alarm& one : context.alarms->alarms()) {
        const bool wanted = type == AlarmType::kNone || one.second == type;
        if (wanted && (request.member_id() == 0 || one.first == request.member_id())) answer(one);
      }
      break;
    case Action::ACTIVATE:
      // As etcd: what is in force already is answered too.
      if (!named) break;
      if (context.alarms->Raise(alarm)) {
        writer.PutMeta(AlarmMetaKey(alarm), "");
        context.effects->alarms_changed = true;
      }
      answer(alarm);
      break;
    case Action::DEACTIVATE:
      if (!named || !context.alarms->Clear(alarm)) break;
      writer.DeleteMeta(AlarmMetaKey(alarm));
      context.effects->alarms_changed = true;
      answer(alarm);
      break;
    default:
      break;
  }
  return ApplyResult{absl::OkStatus(), std::move(response)};
}

absl::StatusOr<ApplyResult> ApplyDowngrade(const command::v1::Downgrade& request,
                                           MvccStore::Writer& writer) {
  if (request.enabled()) {
    writer.PutMeta(kMetaDowngrade, request.SerializeAsString());
  } else {
    writer.DeleteMeta(kMetaDowngrade);
  }
  auto response = std::make_unique<etcdserverpb::DowngradeResponse>();
  response->mutable_header()->set_revision(writer.revision());
  return ApplyResult{absl::OkStatus(), std::move(response)};
}

absl::StatusOr<ApplyResult> ApplyMemberAttributes(const command::v1::MemberAttributes& attributes,
                                                  MvccStore::Writer& writer) {
  writer.PutMeta(MemberMetaKey(attributes.id()), attributes.SerializeAsString());
  return ApplyResult{};
}

// Of those that replace the same incarnation (none, at first) only one counts: two leaders in a row
// may both have proposed.
absl::StatusOr<ApplyResult> ApplyClusterBirth(const command::v1::ClusterBirth& birth,
                                              const ApplyContext& context,
                                              MvccStore::Writer& writer) {
  const auto known = writer.GetMeta(kMetaIncarnation);
  if (!known.ok()) return known.status();
  const uint64_t before = known->has_value() ? base::ReadBigEndian64(**known) : 0;
  if (birth.replaces() == before && birth.incarnation() != 0) {
    if (before != 0) {
      if (absl::Status status = ForgetSessions(writer); !status.ok()) return status;
      InvalidateTokens(birth.incarnation(), context, writer);
    }
    std::string bytes;
    base::AppendBigEndian64(bytes, birth.incarnation());
    writer.PutMeta(kMetaIncarnation, bytes);
  }
  return ApplyResult{};
}

absl::StatusOr<ApplyResult> ApplyExpire(const command::v1::Expire& expire,
                                        MvccStore::Writer& writer) {
  writer.BeginRevision();
  const absl::Status status =
      writer.Expire(expire.until(), kMaxExpireKeys, kMaxExpireBytes).status();
  writer.EndRevision();
  if (!status.ok()) return status;
  return ApplyResult{};
}

bool IsStampable(const Command& command) {
  return command.has_put() || command.has_delete_range() || command.has_txn();
}

absl::StatusOr<ApplyResult> ExecuteWrite(const Command& command, const PrefixCounts* counts,
                                         SchemaCheck* schemas, bool want_answer,
                                         MvccStore::Writer& writer) {
  if (command.has_put()) {
    return Execute<etcdserverpb::PutResponse>(
        command, counts, schemas, want_answer, writer,
        [&](TxnExecution& e) { return e.PreparePut(command.put()); },
        [&](TxnExecution& e, auto* response) { return e.RunPut(command.put(), response); });
  }
  if (command.has_delete_range()) {
    return Execute<etcdserverpb::DeleteRangeResponse>(
        command, counts, schemas, want_answer, writer,
        [&](TxnExecution& e) { return e.PrepareDelete(command.delete_range()); },
        [&](TxnExecution& e, auto* response) {
          return e.RunDelete(command.delete_range(), response);
        });
  }
  return Execute<etcdserverpb::TxnResponse>(
      command, counts, schemas, want_answer, writer,
      [&](TxnExecution& e) { return e.Prepare(command.txn()); },
      [&](TxnExecution& e, auto* response) { return e.Run(command.txn(), response); });
}

absl::StatusOr<ApplyResult> WithRulesRead(absl::StatusOr<ApplyResult> result,
                                          const ApplyContext& context, MvccStore::Writer& writer) {
  if (!result.ok()) return result;
  absl::StatusOr<RuleTable> rules =
      RuleTable::Read(RangesOf(writer), context.rules->schemas().get());
  if (!rules.ok()) return rules.status();
  *context.rules = *std::move(rules);
  context.effects->staging_changed = true;
  if (context.counts != nullptr && VersionRules::Of(context.auth->state.level()).enforces_limits) {
    if (absl::Status status = context.counts->Reload(writer); !status.ok()) return status;
  }
  return result;
}

void TellIfDecision(const std::string& encoded_note, const ApplyContext& context) {
  if (context.is_decision == nullptr || encoded_note.empty()) return;
  command::v1::Note note;
  if (note.ParseFromString(encoded_note) && IsDecision(note)) *context.is_decision = true;
}

absl::StatusOr<ApplyResult> ApplyWrite(const Command& command, const CallerPermissions& rights,
                                       bool want_answer, const ApplyContext& context,
                                       MvccStore::Writer& writer, std::string* more_note) {
  // The notes of other writes are not parsed, because none of them has such a kind.
  if (command.with_marks() || !PushReason(command).empty()) TellIfDecision(command.note(), context);
  const VersionRules version = VersionRules::Of(rights.tables().state.level());
  if (context.rules == nullptr || !version.reserves_staging_keys)
    return ExecuteWrite(command, context.counts, /*schemas=*/nullptr, want_answer, writer);
  const SchemaRules* const schemas =
      version.enforces_schemas ? context.rules->schemas().get() : nullptr;
  if (command.schema_check().changes_schemas() && schemas != nullptr &&
      schemas->revision() > command.schema_check().revision()) {
    return Refused(ErrOutdatedSchemaCheck());
  }
  const bool has_other_rules =
      schemas != nullptr || (context.counts != nullptr && !context.counts->empty());
  absl::StatusOr<StagingDecision> verdict =
      CheckStaging(command, rights, *context.rules, has_other_rules);
  if (!verdict.ok()) return Refused(verdict.status());
  *more_note = std::move(verdict->metadata);
  TellIfDecision(*more_note, context);
  context.effects->staging_changed |= verdict->changes_records;
  std::optional<SchemaCheck> check;
  SchemaCheck* const checks = schemas != nullptr && IsSubjectToSchemas(command)
                                  ? &check.emplace(command, *schemas, writer)
                                  : nullptr;
  if (verdict->proposal_under != nullptr)
    return ApplyProposal(command, rights, *verdict->proposal_under, context.counts, checks, writer);
  absl::StatusOr<ApplyResult> result =
      ExecuteWrite(command, context.counts, checks, want_answer, writer);
  if (!verdict->changes_rules) return result;
  return WithRulesRead(std::move(result), context, writer);
}

absl::StatusOr<ApplyResult> ApplyAuth(const Command& command, const ApplyContext& context,
                                      MvccStore::Writer& writer) {
  const auto level = [&context] {
    return context.rules != nullptr && context.auth != nullptr ? context.auth->state.level() : 0;
  };
  const uint32_t before = level();
  absl::StatusOr<ApplyResult> result = ApplyAuthChange(command.auth(), context, writer);
  // A member that restarts reads whatever was written just before the level rose.
  if (level() == before || !VersionRules::Of(level()).reserves_staging_keys) return result;
  return WithRulesRead(std::move(result), context, writer);
}

// As ApplyCommand, without the stamp. `more_note` gets what is to be added to the command's note.
absl::StatusOr<ApplyResult> ApplyUnstamped(const Command& command, const CallerPermissions& rights,
                                           bool want_answer, const ApplyContext& context,
                                           MvccStore::Writer& writer, std::string* more_note) {
  if (absl::Status verdict = CheckSignerPermissions(command, rights, writer); !verdict.ok()) {
    if (verdict != ErrPermissionDenied()) return verdict;  // the disk's
    return Refused(std::move(verdict));
  }
  if (std::optional<absl::Status> refused =
          RefusedByAlarm(command, *context.alarms, rights.tables().state.level())) {
    return Refused(*std::move(refused));
  }
  switch (command.op_case()) {
    case Command::kPut:
    case Command::kDeleteRange:
    case Command::kTxn:
      return ApplyWrite(command, rights, want_answer, context, writer, more_note);
    case Command::kCompaction:
      return ApplyCompaction(command.compaction(), want_answer, writer);
    case Command::kMemberAttributes:
      context.effects->members_changed = true;
      return ApplyMemberAttributes(command.member_attributes(), writer);
    case Command::kClusterBirth:
      context.effects->members_changed = true;
      return ApplyClusterBirth(command.cluster_birth(), context, writer);
    case Command::kLeaseGrant:
      return ApplyLeaseGrant(command.lease_grant(), context, writer);
    case Command::kLeaseRevoke:
      return ApplyLeaseRevoke(command.lease_revoke(), context, writer);
    case Command::kLeaseExpiry:
      return ApplyLeaseExpiry(command.lease_expiry(), context, writer);
    case Command::kLeaseCheckpoint:
      return ApplyLeaseCheckpoint(command.lease_checkpoint(), context, writer);
    case Command::kAlarm:
      return ApplyAlarm(command.alarm(), context, writer);
    case Command::kCheck:
      return ApplyCheck(command.check(), context, writer);
    case Command::kDowngrade:
      return ApplyDowngrade(command.downgrade(), writer);
    case Command::kSessionOpen:
      return ApplySessionOpen(command.session_open(), rights, writer);
    case Command::kSessionClose:
      return ApplySessionClose(command, rights, context, writer);
    case Command::kSessionTime:
      return ApplySessionTime(command.session_time(), context, writer);
    case Command::kAuth:
      return ApplyAuth(command, context, writer);
    case Command::kUseSegments:  // Every store has segments from the moment that it is opened.
      return ApplyResult{};
    case Command::kUseAttributes:
      writer.UseAttributes();
      return ApplyResult{};
    case Command::kExpire:
      return ApplyExpire(command.expire(), writer);
    case Command::kCountPrefixes:
      if (absl::Status status = context.counts->CountMore(writer); !status.ok()) return status;
      return ApplyResult{};
    case Command::kRaiseRevision:
      if (command.raise_revision().revision() > writer.revision()) {
        writer.SkipTo(command.raise_revision().revision());
      }
      return ApplyResult{};
    case Command::OP_NOT_SET:
      break;
  }
  return absl::DataLossError(
      "this release does not recognize the command: run the release that wrote it");
}

// Changes H1: the door's note, then the name that the signer has at this place of the log, then the
// epoch. Several encoded messages in a row are one, so nothing is parsed.
void NoteRevisions(const Command& command, const CallerPermissions& rights,
                   const ApplyContext& context, int64_t since, std::string_view more_note,
                   MvccStore::Writer& writer) {
  thread_local command::v1::Note name;  // both are kept for their memory
  thread_local std::string note;
  note.assign(command.note()).append(more_note);
  if (rights.user() != nullptr) {
    const std::string& user = rights.user()->name();
    if (base::IsUtf8(user)) {
      name.set_user(user);
    } else {
      name.set_user(base::EscapeForMessage(user));  // else the whole note could not be read
    }
    CHECK(name.AppendToString(&note));
  }
  if (context.epoch != nullptr) {
    note.append(context.epoch->Extend(command, context.index, context.term, since + 1));
  }
  if (!note.empty()) writer.NoteRevisions(since, note);
}

absl::StatusOr<ApplyResult> ApplyNoted(const Command& command, const CallerPermissions& rights,
                                       bool want_answer, const ApplyContext& context,
                                       MvccStore::Writer& writer) {
  const int64_t since = writer.revision();
  std::string more_note;
  absl::StatusOr<ApplyResult> result =
      ApplyUnstamped(command, rights, want_answer, context, writer, &more_note);
  if (result.ok() && writer.revision() != since) {
    NoteRevisions(command, rights, context, since, more_note, writer);
  }
  return result;
}

}  // namespace

std::string MemberMetaKey(uint64_t id) {
  std::string key = kMetaMemberPrefix;
  base::AppendBigEndian64(key, id);
  return key;
}

absl::StatusOr<ApplyResult> ApplyCommand(const Command& command, bool want_answer,
                                         const ApplyContext& context, MvccStore::Writer& writer) {
  static const auto* const no_users = new AuthTables;
  const CallerPermissions rights =
      PermissionsOfSigner(command, context.auth != nullptr ? *context.auth : *no_users);
  if (absl::Status status = CheckSigner(command, rights); !status.ok()) return Refused(status);
  if (!command.has_session() || !IsStampable(command)) {
    return ApplyNoted(command, rights, want_answer, context, writer);
  }
  return ApplyStamped(command, rights, writer, [&] {
    return ApplyNoted(command, rights, /*want_answer=*/true, context, writer);
  });
}

absl::Status EvaluateReadOnly(const etcdserverpb::TxnRequest& request, const MvccStore::View& view,
                              size_t max_bytes, const std::function<bool(size_t)>& take,
                              etcdserverpb::TxnResponse* response, size_t record_overhead) {
  const ViewReader reader(view, take, record_overhead);
  TxnExecution execution(reader, /*writer=*/nullptr, max_bytes);
  if (absl::Status status = execution.Prepare(request); !status.ok()) return status;
  if (absl::Status status = execution.Run(request, response); !status.ok()) return status;
  response->mutable_header()->set_revision(view.applied().revision);
  return absl::OkStatus();
}

}  // namespace holdfast::server
