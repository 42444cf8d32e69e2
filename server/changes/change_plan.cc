#include "server/changes/change_plan.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/user_text.h"
#include "protocol/account_changes.h"
#include "protocol/large_values.h"
#include "server/apply/marker_keys.h"
#include "server/apply/marker_writes.h"
#include "server/changes/changed_keys.h"
#include "server/changes/differences.h"
#include "server/changes/plan_warnings.h"
#include "server/changes/revision_lookup.h"
#include "server/changes/revocations.h"
#include "server/request/write_metadata.h"

namespace holdfast::server {
namespace {

using command::v1::Note;
using protocol::Upload;

// The Protobuf tags and lengths of one key's compare and operation.
constexpr size_t kKeyOverheadBytes = 40;
// Kubernetes keeps its objects here, and assumes that each revision changes one object.
constexpr std::string_view kKubernetesPrefix = "/registry/";

absl::Status MayChange(const CallerPermissions& permissions, storage::KeySpan keys) {
  absl::Status verdict = permissions.CheckKeys(AccessMode::kRead, keys);
  return verdict.ok() ? permissions.CheckKeys(AccessMode::kWrite, keys) : verdict;
}

absl::Status CheckPrefixAndWhy(std::string_view prefix, std::string_view why) {
  if (prefix.size() <= kChangePrefixBytesMax) return CheckWhy(why);
  return absl::InvalidArgumentError(
      fmt::format("holdfast: the prefix has {} bytes, and the limit is {}", prefix.size(),
                  kChangePrefixBytesMax));
}

const RollbackMarker* FindRollbackMarker(const std::vector<RollbackMarker>& markers,
                                         std::string_view prefix) {
  const auto it = std::find_if(
      markers.begin(), markers.end(),
      [prefix](const RollbackMarker& marker) { return marker.rollback.prefix() == prefix; });
  return it == markers.end() ? nullptr : &*it;
}

absl::Status NoUnfinishedRollback(std::string_view prefix) {
  return absl::FailedPreconditionError(fmt::format(
      "holdfast: there is no unfinished rollback of '{}'", base::EscapeForMessage(prefix)));
}

bool Leased(const KeyState& state) { return state.has_value() && state->lease != 0; }

bool HasExpired(const KeyState& state, absl::Time now) {
  return state.has_value() && state->expires != 0 && absl::FromUnixSeconds(state->expires) <= now;
}

// Returns whether the only change to the key is a later expiry time.
bool WasRenewed(const ChangedKey& key) {
  return key.older.has_value() && key.now.has_value() && key.older->expires != 0 &&
         key.now->expires > key.older->expires && key.now->value == key.older->value &&
         key.now->metadata == key.older->metadata;
}

// Returns the manifest of the value to restore, or nullopt unless that is a large value stored in
// parts.
std::optional<protocol::Manifest> ManifestOf(const ChangedKey& changed) {
  if (!changed.older.has_value() || !Upload::NamedBy(changed.key, changed.older->value))
    return std::nullopt;
  return protocol::Manifest::Decode(changed.older->value);
}

void HideSecret(const std::string& key, v1::Difference::Side* side) {
  if (auto hidden = protocol::WithSecretHidden(key, side->value()))
    side->set_value(*std::move(hidden));
}

class RestorePlanner {
 public:
  RestorePlanner(HistorySearch* search, const PlanContext& context,
                 const v1::RestoreRequest& request, v1::RestoreResponse* response)
      : search_(search),
        context_(context),
        request_(request),
        response_(response),
        scope_(request.prefix(), request.one_key()),
        page_(request.limit(), request.max_value_bytes(), response->mutable_differences()) {}

  absl::StatusOr<ChangePlan> Run();

 private:
  absl::Status ChooseTask();
  absl::Status ChooseUndo();
  absl::Status ChooseResumed();
  absl::Status VisitKeys();
  bool VisitKey(const ChangedKey& changed);
  void List(const ChangedKey& changed, std::string why, v1::KeyList* list);
  absl::Status CheckNoConflict(const ChangedKey& changed);
  // Returns whether the key must be written in a revision of its own (Changes H11).
  bool NeedsOwnRevision(std::string_view key) const;
  // Assigns the key to a batch. Returns true if that is the batch being planned.
  bool AssignToBatch(const ChangedKey& changed);
  void AddWrite(const ChangedKey& changed, bool is_credential);
  bool IsNeededPart(const ChangedKey& part, const Upload& upload);
  void RequireParts(const Upload& upload, size_t parts, bool expires);
  absl::Status DescribeTarget();
  absl::Status FinishDryRun();
  absl::Status CheckMayRunInBatches();
  absl::Status AddRollbackMarker();
  absl::Status AddOwnApproval();
  // Returns the marker of the unfinished rollback that this one resumes or replaces, or null.
  const RollbackMarker* OwnMarker() const;

  HistorySearch* const search_;
  const PlanContext& context_;
  const v1::RestoreRequest& request_;
  v1::RestoreResponse* const response_;
  const KeyScope scope_;
  DifferencePage page_;
  std::vector<RollbackMarker> markers_;
  v1::Repair task_;  // The rollback's state before this batch.
  CredentialPrefixes credentials_;
  std::optional<OverruledRollouts> rollouts_;  // Only in a dry run.
  size_t listed_bytes_ = 0;
  int64_t kubernetes_keys_ = 0;
  ChangePlan plan_;
  etcdserverpb::TxnRequest missing_parts_;  // Of large values. They are written first.
  size_t missing_bytes_ = 0;

  int64_t batches_ = 0;
  int64_t batch_keys_ = 0;
  size_t batch_bytes_ = 0;
  bool last_had_own_revision_ = false;
  bool first_had_own_revision_ = false;
  std::string next_key_;                      // The first key of the second batch.
  std::optional<std::string> common_prefix_;  // The common prefix of all keys that differ.
};

absl::StatusOr<ChangePlan> RestorePlanner::Run() {
  auto markers = ReadRollbackMarkers(search_->view(), context_.incarnation);
  if (!markers.ok()) return markers.status();
  markers_ = *std::move(markers);
  if (absl::Status status = ChooseTask(); !status.ok()) return status;
  absl::Status status = VisitKeys();
  if (!status.ok()) return status;
  const RollbackMarker* const marker = OwnMarker();
  // The same rollback keeps its first revision, even if its first call is sent again.
  if (marker != nullptr && !marker->rollback.lost() && marker->rollback.undo() == task_.undo() &&
      marker->rollback.to_revision() == task_.to_revision()) {
    task_.set_first_revision(marker->rollback.first_revision());
  }
  if (status = DescribeTarget(); !status.ok()) return status;
  if (request_.dry_run()) {
    if (status = FinishDryRun(); !status.ok()) return status;
    return ChangePlan();
  }
  status = AddOwnApproval();
  if (status.ok() && !next_key_.empty()) status = AddRollbackMarker();
  if (status.ok() && !missing_parts_.success().empty()) {
    plan_.txn = std::move(missing_parts_);
    plan_.is_preparation = true;
    status = AddOwnApproval();
  }
  if (!status.ok()) return status;
  if (next_key_.empty() && marker != nullptr && !plan_.is_preparation) {
    RequireUnchanged(RollbackMarkerKey(marker->rollback.prefix()), marker->mod_revision,
                     &plan_.txn);
    AddDelete(RollbackMarkerKey(marker->rollback.prefix()), &plan_.txn);
  }
  plan_.note.set_kind(task_.undo() ? Note::UNDO : Note::ROLLBACK);
  plan_.note.set_revision(task_.to_revision() + (task_.undo() ? 1 : 0));
  plan_.note.set_why(task_.why());
  return std::move(plan_);
}

absl::Status RestorePlanner::ChooseTask() {
  task_.set_prefix(request_.prefix());
  task_.set_why(request_.why());
  task_.set_force(request_.force());
  task_.set_incarnation(context_.incarnation);
  // A caller that cannot resume gets a single revision by default.
  const bool whole = request_.grouping() == v1::GROUPING_DEFAULT && !request_.in_parts();
  task_.set_grouping(whole ? v1::KEYS_TOGETHER : request_.grouping());
  // An undo affects only the keys of its revision, so their permissions are checked one by one.
  if (request_.has_undo()) return ChooseUndo();
  if (absl::Status verdict = MayChange(*context_.permissions, scope_.span()); !verdict.ok()) {
    return verdict;
  }
  if (request_.resume()) return ChooseResumed();
  const absl::StatusOr<int64_t> to = RevisionOf(search_->view(), request_.to(), context_.now);
  task_.set_to_revision(to.value_or(0));
  return to.status();
}

absl::Status RestorePlanner::ChooseUndo() {
  // Without this check, a caller could discover key names letter by letter from the difference
  // between "denied" and "nothing to do".
  if (!scope_.prefix().empty()) {
    absl::Status verdict = context_.permissions->CheckKeys(AccessMode::kRead, scope_.span());
    if (!verdict.ok()) return verdict;
  }
  const int64_t revision = request_.undo();
  if (absl::Status status = CheckReadable(search_->state(), revision); !status.ok()) return status;
  if (!CheckReadable(search_->state(), revision - 1).ok()) {
    return absl::OutOfRangeError(fmt::format(
        "holdfast: revision {} cannot be undone: it is the oldest revision in the history",
        revision));
  }
  task_.set_undo(true);
  task_.set_to_revision(revision - 1);
  return absl::OkStatus();
}

absl::Status RestorePlanner::ChooseResumed() {
  const RollbackMarker* const marker = FindRollbackMarker(markers_, scope_.prefix());
  if (marker == nullptr) return NoUnfinishedRollback(scope_.prefix());
  if (request_.resume_to() != 0 && request_.resume_to() != marker->rollback.to_revision()) {
    return absl::AbortedError(
        fmt::format("holdfast: another rollback of '{}', to revision {}, replaced this one {}",
                    base::EscapeForMessage(scope_.prefix()), marker->rollback.to_revision(),
                    DescribeRevision(search_->view(), marker->rollback.first_revision())));
  }
  if (marker->rollback.lost()) {
    return absl::OutOfRangeError(fmt::format(
        "holdfast: the rollback of '{}' cannot be finished, because revision {} is compacted or "
        "predates a restore: roll back to a later revision, or abandon the rollback",
        base::EscapeForMessage(scope_.prefix()), marker->rollback.to_revision()));
  }
  task_ = marker->rollback;
  if (request_.force()) task_.set_force(true);
  if (!request_.why().empty()) task_.set_why(request_.why());
  return absl::OkStatus();
}

absl::Status RestorePlanner::VisitKeys() {
  // The batches share one answer, because a member that is down delays each question.
  if (!task_.undo() && !request_.resume()) {
    for (const auto& [prefix, who] : context_.find_credentials(scope_.prefix()))
      task_.add_credential_prefixes(prefix);
  }
  for (const std::string& prefix : task_.credential_prefixes()) credentials_.try_emplace(prefix);
  if (request_.dry_run()) {
    rollouts_.emplace(search_, scope_);
    if (!task_.undo()) rollouts_->AddScope(scope_);
  }
  const int64_t newer = task_.undo() ? task_.to_revision() + 1 : search_->state().revision;
  return ForEachChangedKey(
      search_, scope_, task_.to_revision(), newer, task_.next_key(),
      [this](const ChangedKey& changed) {
        if (!HasExpired(changed.older, context_.cluster_time) || WasRenewed(changed)) {
          return VisitKey(changed);
        }
        ChangedKey without_old_version = changed;
        without_old_version.older.reset();
        return VisitKey(without_old_version);
      });
}

void RestorePlanner::List(const ChangedKey& changed, std::string why, v1::KeyList* list) {
  list->set_count(list->count() + 1);
  listed_bytes_ += changed.key.size() + why.size();
  if (listed_bytes_ > kKeyListBytesMax) return;
  v1::KeyList::Key* const listed = list->add_keys();
  listed->set_key(std::string(changed.key));
  listed->set_why(std::move(why));
  listed->set_revision(changed.last_revision);
}

bool RestorePlanner::VisitKey(const ChangedKey& changed) {
  // This check comes first, so that nothing is revealed about a key that the caller may not read.
  if (task_.undo() && !search_->UpdateStatus(MayChange(*context_.permissions,
                                                       storage::KeySpan::Of(changed.key, "")))) {
    return false;
  }
  if (!common_prefix_.has_value())
    common_prefix_.emplace(changed.key.substr(0, kChangePrefixBytesMax));
  while (!changed.key.starts_with(*common_prefix_)) common_prefix_->pop_back();
  if (ManifestOf(changed).has_value())
    common_prefix_->resize(
        std::min(common_prefix_->size(), protocol::NamespacePrefixOf(changed.key).size()));
  if (SameContent(changed.now, changed.older)) return true;  // The key is already undone.
  const std::optional<Upload> upload = Upload::OfPart(changed.key);
  if (upload.has_value() && !IsNeededPart(changed, *upload)) return search_->status().ok();
  v1::Tally* const tally = response_->mutable_tally();
  const bool is_counted = request_.dry_run() || next_key_.empty();
  // Leased keys are skipped, so that a dead client's lock does not come back and a live service's
  // registration is not removed (Changes H7).
  if (WasRenewed(changed) || Leased(changed.now) || Leased(changed.older) ||
      Leased(changed.newer)) {
    if (!is_counted) return true;
    tally->set_leased(tally->leased() + 1);
    List(changed, WasRenewed(changed) ? "only its TTL was renewed" : "it has or had a lease",
         response_->mutable_skipped());
    return true;
  }
  const AccessChange access = AccessChangeOf(search_, credentials_, changed, task_.to_revision());
  if (!access.regained.empty() && !task_.undo()) {
    if (is_counted) List(changed, "otherwise " + access.regained, response_->mutable_skipped());
    return search_->status().ok();
  }
  if (!search_->UpdateStatus(CheckNoConflict(changed))) return false;
  const bool in_this_batch = AssignToBatch(changed);
  if (request_.dry_run() || in_this_batch) CountDifference(changed.now, changed.older, tally);
  if (rollouts_.has_value()) {
    page_.Add(changed.key, changed.now, changed.older);
    rollouts_->AddKey(changed.key);
    if (!access.regained.empty()) List(changed, access.regained, response_->mutable_revived());
    if (changed.key.starts_with(kKubernetesPrefix)) ++kubernetes_keys_;
  } else if (in_this_batch) {
    AddWrite(changed, access.is_credential);
  }
  // The first call checks all batches, so that a problem in a later batch is found before anything
  // is written.
  return in_this_batch || request_.dry_run() || !request_.resume();
}

absl::Status RestorePlanner::CheckNoConflict(const ChangedKey& changed) {
  const auto who = [&] {
    return fmt::format("'{}' was changed {}", base::EscapeForMessage(changed.key),
                       DescribeRevision(search_->view(), changed.last_revision));
  };
  const char* const effect =
      request_.resume() ? "this batch was not written" : "nothing was written";
  if (request_.seen_revision() != 0 && changed.last_revision > request_.seen_revision()) {
    return absl::AbortedError(
        fmt::format("holdfast: {}, after the preview; {}: preview it again", who(), effect));
  }
  // This compares content and not revisions, so that several revisions can be undone one after the
  // other, newest first.
  if (!task_.undo() || SameContent(changed.now, changed.newer)) return absl::OkStatus();
  if (!request_.dry_run()) {
    if (task_.force()) return absl::OkStatus();
    return absl::FailedPreconditionError(
        fmt::format("holdfast: {}, after revision {}; {}: undo that change first, or force the "
                    "undo to overwrite it",
                    who(), task_.to_revision() + 1, effect));
  }
  response_->set_changed_since(response_->changed_since() + 1);
  if (response_->conflicts_size() == kConflictsShownMax) return absl::OkStatus();
  v1::Conflict* const conflict = response_->add_conflicts();
  conflict->set_key(std::string(changed.key));
  conflict->set_revision(changed.last_revision);
  auto note = RevisionMetadataAt(search_->view(), changed.last_revision);
  if (note.ok() && note->has_value()) conflict->mutable_note()->Swap(&**note);
  return note.status();
}

bool RestorePlanner::NeedsOwnRevision(std::string_view key) const {
  return task_.grouping() == v1::KEY_BY_KEY ||
         (task_.grouping() == v1::GROUPING_DEFAULT && key.starts_with(kKubernetesPrefix));
}

bool RestorePlanner::AssignToBatch(const ChangedKey& changed) {
  const SearchLimits& limits = search_->limits();
  const size_t bytes =
      2 * changed.key.size() + kKeyOverheadBytes +
      ManifestOf(changed).value_or(protocol::Manifest()).bytes +
      (changed.older.has_value() ? changed.older->value.size() + changed.older->metadata.size()
                                 : 0);
  const bool alone = NeedsOwnRevision(changed.key);
  if (batches_ == 0) first_had_own_revision_ = alone;
  const bool apart = std::exchange(last_had_own_revision_, alone) || alone;
  if (batches_ == 0 || apart || batch_keys_ == limits.batch_keys ||
      batch_bytes_ + bytes > limits.batch_bytes) {
    if (++batches_ == 2) next_key_ = changed.key;
    batch_keys_ = 0;
    batch_bytes_ = 0;
  }
  ++batch_keys_;
  batch_bytes_ += bytes;
  return batches_ == 1;
}

void RestorePlanner::AddWrite(const ChangedKey& changed, bool is_credential) {
  RequireUnchanged(changed.key, changed.now.has_value() ? changed.now->mod_revision : 0,
                   &plan_.txn);
  if (request_.seen_revision() == 0 && (task_.undo() ? task_.force() : !is_credential)) {
    // The key is overwritten whatever its value is, so that a job that keeps writing it cannot
    // block the rollback. A credential is not, because the write might be a revocation.
    etcdserverpb::Compare& compare = *plan_.txn.mutable_compare()->rbegin();
    compare.set_target(etcdserverpb::Compare::LEASE);
    compare.set_lease(0);
  }
  if (changed.older.has_value()) {
    AddPut(changed.key, changed.older->value, &plan_.txn);
    etcdserverpb::PutRequest& put = *plan_.txn.mutable_success()->rbegin()->mutable_request_put();
    put.set_holdfast_expires(changed.older->expires);
    put.set_holdfast_metadata(changed.older->metadata);
    if (const std::optional<protocol::Manifest> manifest = ManifestOf(changed)) {
      RequireParts({std::string(changed.key), manifest->upload}, manifest->parts(),
                   changed.older->expires != 0);
    }
  } else {
    AddDelete(changed.key, &plan_.txn);
  }
  task_.set_keys_done(task_.keys_done() + 1);
}

// The parts of a large value are restored together with their key. A part is restored by itself
// only if the key's current value lacks it (Changes H12).
bool RestorePlanner::IsNeededPart(const ChangedKey& part, const Upload& upload) {
  if (part.now.has_value()) return false;
  const absl::StatusOr<KeyState> owner = search_->view().Get(upload.key);
  if (!search_->UpdateStatus(owner.status())) return false;
  return Upload::NamedBy(upload.key, owner->value_or(storage::KeyValue()).value) == upload;
}

void RestorePlanner::RequireParts(const Upload& upload, size_t parts, bool expires) {
  const auto read = [this](const std::string& key, int64_t revision) {
    storage::RangeResult found;
    search_->UpdateStatus(search_->view().Range(
        {.key = key, .range_end = "", .revision = revision, .keys_only = revision == 0}, &found));
    return found.kvs;
  };
  for (size_t part = 0; part < parts && missing_bytes_ < search_->limits().batch_bytes; ++part) {
    const std::string key = upload.PartKey(part);
    if (const auto present = read(key, 0); !present.empty()) {
      RequireUnchanged(key, present.front().mod_revision, &plan_.txn);
    } else if (const auto former = read(key, task_.to_revision()); !former.empty()) {
      AddPut(key, former.front().value, &missing_parts_);
      missing_parts_.mutable_success()->rbegin()->mutable_request_put()->set_holdfast_expires(
          expires ? protocol::kPartExpires : 0);
      missing_bytes_ += former.front().value.size();
    }
  }
}

absl::Status RestorePlanner::DescribeTarget() {
  response_->set_to_revision(task_.to_revision());
  response_->set_first_revision(task_.first_revision());
  response_->mutable_tally();
  const auto note =
      RevisionMetadataAt(search_->view(), task_.to_revision() + (task_.undo() ? 1 : 0));
  if (!note.ok() || !note->has_value()) return note.status();
  // Only a caller who may read what the revision changed gets its author and reason.
  if (task_.undo() && common_prefix_.has_value()) {
    *response_->mutable_to_note() = **note;
  } else {
    response_->mutable_to_note()->set_at_ms((*note)->at_ms());
  }
  return absl::OkStatus();
}

absl::Status RestorePlanner::FinishDryRun() {
  if (!next_key_.empty() && request_.in_parts()) {
    if (absl::Status status = CheckMayRunInBatches(); !status.ok()) return status;
  }
  // The marker key has to be deleted even if no key is left to restore.
  response_->set_parts(std::max<int64_t>(batches_, OwnMarker() != nullptr ? 1 : 0));
  for (v1::Difference& one : *response_->mutable_differences()) {
    if (request_.hide_hashes() && one.has_before()) HideSecret(one.key(), one.mutable_before());
    if (request_.hide_hashes() && one.has_after()) HideSecret(one.key(), one.mutable_after());
  }
  if (rollouts_.has_value()) rollouts_->Describe(response_);
  if (kubernetes_keys_ > batches_) {
    response_->add_warnings(
        "Several keys under /registry/ will share a revision, which confuses the caches of "
        "Kubernetes: restart the API servers afterwards.");
  }
  if (!common_prefix_.has_value() && response_->parts() == 0 && response_->rollouts().empty())
    response_->set_refusal(DescribeEmptyScope(search_, scope_, request_.undo()));
  // A time such as 10m stands for this revision if the cluster is younger than that.
  if (request_.to().has_unix_ms() && task_.to_revision() <= 1 && response_->tally().removed() > 0) {
    response_->set_refusal(
        "That time is before the cluster's first write, so this rollback only deletes keys. Choose "
        "a revision from the history, or name revision 1 if you mean it.");
  }
  return search_->status();
}

absl::Status RestorePlanner::CheckMayRunInBatches() {
  if (!request_.in_parts() && !request_.resume()) {
    return absl::FailedPreconditionError(
        fmt::format("holdfast: this takes {} revisions, because one revision holds at most {} keys "
                    "and {} bytes; nothing was written: set in_parts to write it in batches",
                    batches_, task_.grouping() == v1::KEY_BY_KEY ? 1 : search_->limits().batch_keys,
                    search_->limits().batch_bytes));
  }
  if (request_.has_undo()) {
    task_.set_prefix(*common_prefix_);
    absl::Status verdict =
        MayChange(*context_.permissions, KeyScope(*common_prefix_, false).span());
    if (!verdict.ok()) return verdict;  // The caller could not resume it.
  }
  const RollbackMarker* const marker = FindRollbackMarker(markers_, task_.prefix());
  if (marker != OwnMarker()) {
    return absl::FailedPreconditionError(
        fmt::format("holdfast: a rollback of '{}' is unfinished; nothing was written: resume or "
                    "abandon it first",
                    base::EscapeForMessage(task_.prefix())));
  }
  if (marker == nullptr && markers_.size() >= kUnfinishedRollbacksMax) {
    return absl::ResourceExhaustedError(fmt::format(
        "holdfast: {} rollbacks are unfinished; nothing was written: resume or abandon some",
        markers_.size()));
  }
  return absl::OkStatus();
}

// Records the progress in the batch's own transaction, so that a half-finished rollback is always
// visible (Changes H6).
absl::Status RestorePlanner::AddRollbackMarker() {
  if (absl::Status status = CheckMayRunInBatches(); !status.ok()) return status;
  // A very long key is truncated. Resuming from an earlier key is safe, because restored keys are
  // not written twice.
  task_.set_next_key(next_key_.substr(0, kChangePrefixBytesMax));
  task_.set_at_ms(absl::ToUnixMillis(context_.now));
  const std::string key = RollbackMarkerKey(task_.prefix());
  if (absl::Status status = RequireAsInView(search_->view(), key, &plan_.txn); !status.ok()) {
    return status;
  }
  AddPut(key, EncodeMarker(task_), &plan_.txn);
  *response_->mutable_unfinished() = task_;
  return absl::OkStatus();
}

const RollbackMarker* RestorePlanner::OwnMarker() const {
  if (scope_.one_key()) return nullptr;
  if (!request_.has_undo()) return FindRollbackMarker(markers_, scope_.prefix());
  const RollbackMarker* const marker =
      common_prefix_.has_value() ? FindRollbackMarker(markers_, *common_prefix_) : nullptr;
  const bool same = marker != nullptr && marker->rollback.undo() &&
                    marker->rollback.to_revision() == task_.to_revision();
  return same ? marker : nullptr;
}

// Adds an acceptance of this revision only (Changes K1). Earlier changes are the ones being
// reverted, and nobody has reviewed what other clients write in the meantime.
absl::Status RestorePlanner::AddOwnApproval() {
  // One acceptance for each key would push out all others.
  const bool one_of_many = first_had_own_revision_ && !next_key_.empty();
  if (plan_.txn.success().empty() || one_of_many) return absl::OkStatus();
  v1::Acceptance approval;
  approval.set_incarnation(context_.incarnation);
  approval.set_prefix(*common_prefix_);
  const std::string key = AcceptedOnlyKey(search_->state().revision);
  // If two rollbacks are planned at the same revision, this compare makes one of them plan again.
  const absl::Status status = RequireAsInView(search_->view(), key, &plan_.txn);
  return status.ok() ? AddApproval(search_->view(), key, approval, &plan_.txn) : status;
}

}  // namespace

absl::StatusOr<ChangePlan> PlanRestore(HistorySearch* search, const PlanContext& context,
                                       const v1::RestoreRequest& request,
                                       v1::RestoreResponse* response) {
  absl::Status valid = CheckPrefixAndWhy(request.one_key() ? "" : request.prefix(), request.why());
  valid.Update(DifferencePage::Check(request.limit(), request.max_value_bytes()));
  if (!valid.ok()) return valid;
  if (request.to().at_case() == v1::Moment::AT_NOT_SET && !request.has_undo() &&
      !request.resume()) {
    return absl::InvalidArgumentError("holdfast: the request must set one of to, undo and resume");
  }
  if (!v1::Grouping_IsValid(request.grouping())) {
    return absl::InvalidArgumentError("holdfast: this member does not know that grouping");
  }
  if (request.one_key() && (request.prefix().empty() || request.resume())) {
    return absl::InvalidArgumentError(
        "holdfast: one_key needs a key, and cannot be combined with resume");
  }
  response->Clear();
  return RestorePlanner(search, context, request, response).Run();
}

void FinishRestore(int64_t written_revision, v1::RestoreResponse* response) {
  response->set_revision(written_revision);
  if (response->first_revision() == 0) response->set_first_revision(written_revision);
  if (response->has_unfinished()) {
    response->mutable_unfinished()->set_first_revision(response->first_revision());
  }
}

absl::StatusOr<ChangePlan> PlanAccept(HistorySearch* search, const PlanContext& context,
                                      const v1::AcceptRequest& request,
                                      v1::AcceptResponse* response) {
  const KeyScope scope(request.prefix(), false);
  absl::Status status = CheckPrefixAndWhy(request.prefix(), request.why());
  status.Update(MayChange(*context.permissions, scope.span()));
  if (!status.ok()) return status;
  // This is no refusal, because mirrors may be rejecting a replaced store that lacks the prefix.
  response->clear_warnings();
  if (std::string warning = DescribeEmptyScope(search, scope, 0); !warning.empty())
    response->add_warnings(std::move(warning));
  ChangePlan plan;
  plan.note.set_kind(Note::ACCEPT);
  plan.note.set_why(request.why());
  v1::Acceptance approval;
  approval.set_prefix(request.prefix());
  approval.set_incarnation(context.incarnation);
  status = AddApproval(search->view(), AcceptedKey(request.prefix()), approval, &plan.txn);
  status.Update(search->status());
  if (!status.ok()) return status;
  return plan;
}

absl::StatusOr<ChangePlan> PlanAbandon(const HistorySearch& search, const PlanContext& context,
                                       const v1::AbandonRequest& request) {
  absl::Status status = CheckPrefixAndWhy(request.prefix(), request.why());
  status.Update(MayChange(*context.permissions, KeyScope(request.prefix(), false).span()));
  if (!status.ok()) return status;
  const auto markers = ReadRollbackMarkers(search.view(), context.incarnation);
  if (!markers.ok()) return markers.status();
  const RollbackMarker* const marker = FindRollbackMarker(*markers, request.prefix());
  if (marker == nullptr) return NoUnfinishedRollback(request.prefix());
  ChangePlan plan;
  plan.note.set_kind(Note::ABANDON);
  plan.note.set_why(request.why());
  RequireUnchanged(RollbackMarkerKey(request.prefix()), marker->mod_revision, &plan.txn);
  AddDelete(RollbackMarkerKey(request.prefix()), &plan.txn);
  return plan;
}

}  // namespace holdfast::server
