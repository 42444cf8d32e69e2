#include "server/apply/apply_proposal.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "base/prefix_end.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "server/apply/apply_command.h"
#include "server/apply/apply_staging.h"
#include "server/apply/kv_codec.h"
#include "server/apply/limit_check.h"
#include "server/apply/staging_records.h"

namespace holdfast::server {
namespace {

using command::v1::Command;
using etcdserverpb::DeleteRangeRequest;

// Encodes the record by hand, because Protobuf's JSON output differs between its releases and all
// members must store the same bytes.
std::string EncodeWaiting(const v1::Rollout& rollout) {
  const auto bytes = [](const std::string& text) { return absl::Base64Escape(text); };
  const nlohmann::ordered_json json = {{"id", std::to_string(rollout.id())},
                                       {"prefix", bytes(rollout.prefix())},
                                       {"incarnation", std::to_string(rollout.incarnation())},
                                       {"proposer_id", std::to_string(rollout.proposer_id())},
                                       {"proposer", rollout.proposer()},
                                       {"from", rollout.from()},
                                       {"why", rollout.why()},
                                       {"proposed_ms", std::to_string(rollout.proposed_ms())},
                                       {"keys", std::to_string(rollout.keys())},
                                       {"bytes", std::to_string(rollout.bytes())},
                                       {"scope", bytes(rollout.scope())},
                                       {"accept", rollout.accept()},
                                       {"plain", rollout.plain()}};
  return json.dump(-1, ' ', false, nlohmann::ordered_json::error_handler_t::replace);
}

// Every step before Write only reads, so a rejected proposal changes nothing. A step that returns
// false has set either rejection_ or disk_status_.
class ProposalWriter {
 public:
  ProposalWriter(const Command& command, const CallerPermissions& permissions, const v1::Rule& rule,
                 const PrefixCounts* counts, SchemaCheck* schemas,
                 storage::MvccStore::Writer& writer)
      : command_(command),
        permissions_(permissions),
        rule_(rule),
        counts_(counts),
        schemas_(schemas),
        writer_(writer) {}

  absl::StatusOr<ApplyResult> Run() {
    if (FillRecord() && FindWaiting() && CollectChanges() && !changes_.empty() && CheckSchemas() &&
        TakeWaitingSlot() && CountChanges() && CheckLimits()) {
      Write();
    }
    if (!disk_status_.ok()) return disk_status_;
    if (!rejection_.ok()) return ApplyResult{rejection_, nullptr};
    header_->set_revision(writer_.revision());
    if (!changes_.empty()) header_->set_holdfast_rollout(record_.id());
    return ApplyResult{absl::OkStatus(), std::move(response_)};
  }

 private:
  bool Check(const absl::Status& status) {
    disk_status_.Update(status);
    return disk_status_.ok();
  }
  bool RejectAsTooLarge() {
    rejection_ = absl::ResourceExhaustedError(fmt::format(
        "holdfast: a proposal can change at most {} keys with {} MiB, and delete {} ranges; "
        "nothing was written: propose the change in several parts",
        kProposalKeysMax, kProposalBytesMax >> 20, kProposalRangesMax));
    return false;
  }
  std::optional<storage::KeyValue> Get(std::string_view key) {
    auto found = writer_.Get(key);
    return Check(found.status()) ? *std::move(found) : std::nullopt;
  }
  std::optional<v1::Rollout> GetRollout(const std::string& key) {
    const std::optional<storage::KeyValue> found = Get(key);
    return found.has_value() ? DecodeRollout(found->value, found->mod_revision) : std::nullopt;
  }

  bool FillRecord();
  bool FindWaiting();
  bool CollectChanges();
  bool Add(const etcdserverpb::PutRequest& put, etcdserverpb::PutResponse* response);
  bool Add(const DeleteRangeRequest& request, etcdserverpb::DeleteRangeResponse* response);
  bool DeleteProposedKeys(const DeleteRangeRequest& range);
  bool CheckSchemas();
  bool TakeWaitingSlot();
  bool CountChanges();
  bool CheckLimits();
  void Write();

  const Command& command_;
  const CallerPermissions& permissions_;
  const v1::Rule& rule_;
  const PrefixCounts* const counts_;
  SchemaCheck* const schemas_;
  storage::MvccStore::Writer& writer_;
  absl::Status rejection_;
  absl::Status disk_status_;

  v1::Rollout record_;
  std::optional<v1::Rollout> waiting_;
  bool joins_waiting_ = false;
  ChangeSet changes_;
  int ranges_ = 0;
  int64_t keys_in_ranges_ = 0;  // A key counts once for each range that it is in.
  size_t response_bytes_ = 0;
  // The changes of the rollouts that are ahead of this one. They are read at the first range
  // deletion.
  std::optional<ChangeSet> proposed_;
  std::unique_ptr<google::protobuf::Message> response_;
  etcdserverpb::ResponseHeader* header_ = nullptr;
};

bool ProposalWriter::FillRecord() {
  const auto incarnation = writer_.GetMeta(kMetaIncarnation);
  if (!Check(incarnation.status())) return false;
  command::v1::Note note;
  if (!note.ParseFromString(command_.note())) note.Clear();
  record_.set_id(writer_.revision() + 1);
  record_.set_prefix(rule_.prefix());
  record_.set_incarnation(incarnation->has_value() ? base::ReadBigEndian64(**incarnation) : 0);
  record_.set_proposer_id(command_.user_id());
  record_.set_proposer(permissions_.user() != nullptr
                           ? base::EscapeForMessage(permissions_.user()->name())
                           : note.certificate());
  record_.set_from(note.from());
  record_.set_why(note.why());
  record_.set_proposed_ms(note.at_ms());
  record_.set_accept(command_.staging() == command::v1::ACCEPTED_PROPOSAL);
  record_.set_plain(command_.staging() == command::v1::NOT_STAGING);
  return true;
}

bool ProposalWriter::FindWaiting() {
  waiting_ = GetRollout(WaitingKey(rule_.prefix()));
  // Plain writes by one user are merged, so that a job that writes its keys one by one makes a
  // single proposal.
  joins_waiting_ = waiting_.has_value() && waiting_->plain() && record_.plain() &&
                   waiting_->proposer_id() == record_.proposer_id() &&
                   waiting_->incarnation() == record_.incarnation();
  return disk_status_.ok();
}

bool ProposalWriter::CollectChanges() {
  const auto respond_with = [this](auto response) {
    auto* const typed = response.get();
    header_ = typed->mutable_header();
    response_ = std::move(response);
    return typed;
  };
  if (command_.has_put()) {
    return Add(command_.put(), respond_with(std::make_unique<etcdserverpb::PutResponse>()));
  }
  if (command_.has_delete_range()) {
    return Add(command_.delete_range(),
               respond_with(std::make_unique<etcdserverpb::DeleteRangeResponse>()));
  }
  auto* const txn = respond_with(std::make_unique<etcdserverpb::TxnResponse>());
  txn->set_succeeded(true);
  return std::ranges::all_of(command_.txn().success(), [&](const etcdserverpb::RequestOp& op) {
    etcdserverpb::ResponseOp* const out = txn->add_responses();
    return op.has_request_put()
               ? Add(op.request_put(), out->mutable_response_put())
               : Add(op.request_delete_range(), out->mutable_response_delete_range());
  });
}

bool ProposalWriter::Add(const etcdserverpb::PutRequest& put, etcdserverpb::PutResponse* response) {
  changes_[put.key()] = put.value();
  response->mutable_header()->set_revision(writer_.revision());
  if (!put.prev_kv()) return true;
  if (auto before = Get(put.key())) FillKeyValue(*std::move(before), response->mutable_prev_kv());
  return disk_status_.ok();
}

bool ProposalWriter::Add(const DeleteRangeRequest& request,
                         etcdserverpb::DeleteRangeResponse* response) {
  if (request.range_end().empty()) {
    changes_[request.key()] = std::nullopt;
  } else if (++ranges_ > kProposalRangesMax) {
    return RejectAsTooLarge();
  } else if (!DeleteProposedKeys(request)) {
    return false;
  }
  storage::RangeResult found;
  if (!Check(writer_.Range({.key = request.key(),
                            .range_end = request.range_end(),
                            .limit = kProposalKeysMax,
                            .keys_only = !request.prev_kv(),
                            .page_bytes = 2 * kProposalBytesMax},
                           &found))) {
    return false;
  }
  response->mutable_header()->set_revision(writer_.revision());
  response->set_deleted(std::ssize(found.kvs));
  for (storage::KeyValue& record : found.kvs) {
    changes_[record.key] = std::nullopt;
    if (!request.prev_kv()) continue;
    response_bytes_ += AnswerBytes(record);
    FillKeyValue(std::move(record), response->add_prev_kvs());
  }
  keys_in_ranges_ += std::ssize(found.kvs);
  if (found.more || std::max(keys_in_ranges_, std::ssize(changes_)) > kProposalKeysMax ||
      response_bytes_ > kMaxTxnAnswerBytes) {
    return RejectAsTooLarge();
  }
  return true;
}

// Also deletes the keys in `range` that this or an earlier proposal would add, because they may
// exist by the time this proposal is tried.
bool ProposalWriter::DeleteProposedKeys(const DeleteRangeRequest& range) {
  if (!proposed_.has_value()) {
    proposed_.emplace();
    for (const auto& earlier : {GetRollout(RolloutKey(rule_.prefix())), waiting_}) {
      if (!earlier.has_value()) continue;
      absl::StatusOr<ChangeSet> set = ReadChangeSet(RangesOf(writer_), earlier->id());
      if (!Check(set.status())) return false;
      proposed_->merge(*set);
    }
  }
  const bool open = range.range_end() == storage::KeySpan::kZero;
  for (ChangeSet* const set : {&changes_, &*proposed_}) {
    for (auto entry = set->lower_bound(range.key());
         entry != set->end() && (open || entry->first < range.range_end());) {
      changes_[entry->first] = std::nullopt;
      entry = set == &changes_ ? std::next(entry) : set->erase(entry);
    }
  }
  return disk_status_.ok();
}

bool ProposalWriter::CheckSchemas() {
  if (schemas_ == nullptr) return true;
  ForEachNewValue(command_, [this](const etcdserverpb::PutRequest& put) {
    if (rejection_.ok()) rejection_ = schemas_->CheckPut(put);
  });
  for (const auto& [key, value] : changes_) {
    if (rejection_.ok() && !value.has_value())
      rejection_ = schemas_->CheckDeletion(storage::KeySpan::Of(key, ""));
  }
  return Check(schemas_->disk_status()) && rejection_.ok();
}

// A new proposal replaces the waiting one only if it would overwrite all of that one's keys anyway.
bool ProposalWriter::TakeWaitingSlot() {
  if (!waiting_.has_value() || waiting_->incarnation() != record_.incarnation()) return true;
  if (joins_waiting_) {
    record_ = *waiting_;
    return true;
  }
  // The sizes are compared first, so that a small request never makes the apply thread read a large
  // change set.
  if (std::ssize(changes_) >= waiting_->keys()) {
    const absl::StatusOr<ChangeSet> set = ReadChangeSet(RangesOf(writer_), waiting_->id());
    if (!Check(set.status())) return false;
    const auto is_covered = [this](const auto& entry) { return changes_.contains(entry.first); };
    if (std::ranges::all_of(*set, is_covered)) return true;
  }
  rejection_ = absl::FailedPreconditionError(fmt::format(
      "holdfast: {} is already waiting to change other keys of {}; nothing was written: try again "
      "once it has started, or drop it with `holdfastctl rollout halt {} --id {}`",
      NameOfRollout(*waiting_), base::EscapeForMessage(rule_.prefix()),
      base::EscapeForMessage(rule_.prefix()), waiting_->id()));
  return false;
}

bool ProposalWriter::CountChanges() {
  std::string scope = joins_waiting_ ? record_.scope() : changes_.begin()->first;
  for (const auto& [key, value] : changes_) {
    scope.erase(std::ranges::mismatch(scope, key).in1, scope.end());
    const auto before = joins_waiting_ ? Get(ChangeSetPrefix(record_.id()) + key) : std::nullopt;
    const int64_t bytes = value.has_value() ? std::ssize(*value) : 0;
    record_.set_keys(record_.keys() + (before.has_value() ? 0 : 1));
    record_.set_bytes(record_.bytes() + bytes +
                      (before.has_value() ? 1 - std::ssize(before->value) : std::ssize(key)));
  }
  record_.set_scope(scope);
  if (record_.keys() > kProposalKeysMax || record_.bytes() > kProposalBytesMax) {
    return RejectAsTooLarge();
  }
  return disk_status_.ok();
}

bool ProposalWriter::CheckLimits() {
  if (counts_ == nullptr || counts_->empty()) return true;
  // Limits L6: where the cluster has both guards, those of the mirrors in the trial do not apply.
  bool accept = IsAccepted(command_);
  for (const auto* rule = counts_->rules()->Find(record_.scope()); rule != nullptr;
       rule = rule->outer)
    accept |= rule->has_both_guards();
  record_.set_accept(accept && (!joins_waiting_ || record_.accept()));
  LimitCheck check(command_, *counts_, writer_);
  check.Add(changes_);
  rejection_ = check.Finish();
  return Check(check.disk_status()) && rejection_.ok();
}

void ProposalWriter::Write() {
  writer_.BeginRevision();
  if (waiting_.has_value() && !joins_waiting_) {
    const std::string replaced = ChangeSetPrefix(waiting_->id());
    Check(writer_.DeleteRange(replaced, base::PrefixEnd(replaced), nullptr).status());
  }
  const std::string set = ChangeSetPrefix(record_.id());
  for (const auto& [key, value] : changes_) {
    if (!Check(writer_.Put(set + key, EncodeChangeSetEntry(value), /*lease=*/0, nullptr))) break;
  }
  Check(writer_.Put(WaitingKey(rule_.prefix()), EncodeWaiting(record_), /*lease=*/0, nullptr));
  writer_.EndRevision();
}

}  // namespace

absl::StatusOr<ApplyResult> ApplyProposal(const Command& command,
                                          const CallerPermissions& permissions,
                                          const v1::Rule& rule, const PrefixCounts* counts,
                                          SchemaCheck* schemas,
                                          storage::MvccStore::Writer& writer) {
  return ProposalWriter(command, permissions, rule, counts, schemas, writer).Run();
}

}  // namespace holdfast::server
