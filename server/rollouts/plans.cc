#include "server/rollouts/plans.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "base/invariant.h"
#include "base/prefix_end.h"
#include "base/user_text.h"
#include "base/utf8.h"
#include "protocol/large_values.h"
#include "protocol/record_digest.h"
#include "server/apply/kv_codec.h"
#include "server/apply/marker_keys.h"
#include "server/apply/marker_writes.h"
#include "server/apply/revision_metadata.h"
#include "server/request/write_metadata.h"

namespace holdfast::server {
namespace {

using command::v1::Note;
using storage::MvccStore;
using StoredRecord = std::optional<storage::KeyValue>;

// The Protobuf tags and lengths of one key's compare and operation.
constexpr size_t kRevertKeyOverhead = 40;
// A commit has to fit into a message between members. Only megabytes of keys can exceed this.
constexpr size_t kCommitWithCopiesBytesMax = size_t{15} << 20;
constexpr std::string_view kCommitIsTooLarge =
    "its commit would exceed 15 MiB with the copies that a revert needs: propose it in several "
    "parts";

// Calls `visit(key, proposed value, record)` for each key of the change.
template <class Visit>
absl::Status ForEachRecord(const MvccStore::View& view, const ChangeSet& changes, Visit visit) {
  for (const auto& [key, value] : changes) {
    const absl::StatusOr<StoredRecord> record = view.Get(key);
    if (!record.ok()) return record.status();
    visit(key, value, *record);
  }
  return absl::OkStatus();
}

int64_t ModRevisionOf(const StoredRecord& record) {
  return record.has_value() ? record->mod_revision : 0;
}

uint64_t BaseDigestOf(std::string_view key, const StoredRecord& record) {
  return protocol::DigestOfContent(key, std::to_string(ModRevisionOf(record))).low;
}

bool AlreadyHasValue(const StoredRecord& record, const std::optional<std::string>& value) {
  if (!record.has_value() || !value.has_value()) return record.has_value() == value.has_value();
  return record->value == *value && record->lease == 0 && record->expires == 0 &&
         record->metadata.empty();
}

void AddDeletePrefix(const std::string& prefix, etcdserverpb::TxnRequest* txn) {
  etcdserverpb::DeleteRangeRequest* const range =
      txn->add_success()->mutable_request_delete_range();
  range->set_key(prefix);
  range->set_range_end(base::PrefixEnd(range->key()));
}

// Returns a line of JSON and then the value, so that the copy of a text is a text too.
std::string EncodeReplaced(StoredRecord stored) {
  mvccpb::KeyValue record;
  if (stored.has_value()) FillKeyValue(*std::move(stored), &record);
  record.clear_key();
  const std::string value = std::exchange(*record.mutable_value(), "");
  return EncodeMarker(record) + "\n" + value;
}

// Reads the record that the commit at `committed` has replaced. Its version is 0 if there was none.
absl::Status ReadReplaced(const MvccStore::View& view, const std::string& key, int64_t committed,
                          mvccpb::KeyValue* record) {
  const absl::StatusOr<StoredRecord> found = view.Get(ReplacedRecordKey(key));
  if (!found.ok()) return found.status();
  const StoredRecord& copy = *found;
  if (copy.has_value() && copy->mod_revision == committed) {
    const size_t line_end = copy->value.find('\n');
    if (!INVARIANT(ParseStagingRecord(copy->value.substr(0, line_end), record)))
      return base::ErrInvariant();
    record->set_value(copy->value.substr(line_end + 1));
    return absl::OkStatus();
  }
  // A leader of an earlier release may have made the commit without copies.
  storage::RangeResult old;
  absl::Status status = view.Range({.key = key, .range_end = "", .revision = committed - 1}, &old);
  if (status.ok() && !old.kvs.empty()) FillKeyValue(std::move(old.kvs.front()), record);
  return status;
}

// Adds the writes of a commit to `txn`, and with `with_copies` a copy of each replaced record,
// because any client may compact the history before a revert needs it.
absl::Status AddCommitWrites(const MvccStore::View& view, const ChangeSet& changes,
                             bool with_copies, etcdserverpb::TxnRequest* txn) {
  etcdserverpb::TxnRequest copies;
  const auto write = [&](const std::string& key, const auto& value, const StoredRecord& now) {
    RequireUnchanged(key, ModRevisionOf(now), txn);
    value.has_value() ? AddPut(key, *value, txn) : AddDelete(key, txn);
    if (with_copies) AddPut(ReplacedRecordKey(key), EncodeReplaced(now), &copies);
  };
  absl::Status status = ForEachRecord(view, changes, write);
  txn->MergeFrom(copies);
  return status;
}

// Returns why these changes could not be reverted after their commit, or an empty string.
absl::StatusOr<std::string> WhyNotRevertible(const MvccStore::View& view, const ChangeSet& changes,
                                             bool is_watched) {
  size_t revert_bytes = 0;
  std::string large_key;
  const auto measure = [&](const std::string& key, const auto&, const StoredRecord& now) {
    if (!now.has_value()) return;
    if (protocol::Upload::NamedBy(key, now->value)) large_key = key;
    revert_bytes += kRevertKeyOverhead + now->value.size();
  };
  if (absl::Status status = ForEachRecord(view, changes, measure); !status.ok()) return status;
  if (!large_key.empty()) {
    return fmt::format(
        "the value of '{}' is stored in parts, which a revert could not bring back: push this "
        "change",
        base::EscapeForMessage(large_key));
  }
  if (revert_bytes > kRevertBytesMax) {
    return fmt::format(
        "it replaces or deletes more than {} MiB, which could not be reverted in one revision: "
        "propose it in several parts",
        kRevertBytesMax >> 20);
  }
  if (!is_watched) return "";
  etcdserverpb::TxnRequest commit;
  absl::Status status = AddCommitWrites(view, changes, /*with_copies=*/true, &commit);
  if (!status.ok()) return status;
  return std::string(commit.ByteSizeLong() > kCommitWithCopiesBytesMax ? kCommitIsTooLarge : "");
}

std::string DescribeHaltedPart(const ChangeSet& changes, const v1::Rollout& record) {
  for (const auto& change : changes) {
    if (FindFailure({change}, record, ChangeFault::kHalted) != 0)
      return fmt::format("the change of '{}'", base::EscapeForMessage(change.first));
  }
  return "that";
}

// Returns why the failures that `record` remembers forbid a trial of `changes`, or an empty string.
std::string WhyNotAgain(const ChangeSet& changes, const v1::Rollout& record, int64_t now_ms) {
  if (const int64_t failed_in = FindFailure(changes, record); failed_in != 0) {
    return fmt::format(
        "the same change has failed in rollout {}: to try it again, propose it with `holdfastctl` "
        "and --retry",
        failed_in);
  }
  if (const int64_t halted_in = FindFailure(changes, record, ChangeFault::kHalted);
      halted_in != 0) {
    return fmt::format(
        "it repeats a value that was stopped in rollout {}: remove {} from the source, or add "
        "--retry",
        halted_in, DescribeHaltedPart(changes, record));
  }
  const absl::Duration pause =
      absl::Ceil(PauseAfterHarm(changes, record, now_ms), absl::Minutes(1));
  if (pause <= absl::ZeroDuration()) return "";
  return fmt::format(
      "the last changes of these keys have all done harm: propose it again in {}, or with "
      "`holdfastctl` and --retry",
      absl::FormatDuration(pause));
}

// Truncates `text` to the size limit of a reason, at a UTF-8 character boundary.
std::string AsReason(std::string_view text) {
  if (text.size() <= kWhyBytesMax) return std::string(text);
  return fmt::format("{}...", text.substr(0, base::CharacterStart(text, kWhyBytesMax - 3)));
}

}  // namespace

RolloutPlan RolloutPlanner::Store(v1::Rollout record) const {
  RolloutPlan plan;
  const std::string key = RolloutKey(staged_.rule.prefix());
  RequireUnchanged(key, staged_.current_revision, &plan.txn);
  AddPut(key, EncodeMarker(record), &plan.txn);
  plan.note.set_kind(Note::ROLLOUT);
  plan.note.set_revision(record.id());
  plan.record = std::move(record);
  return plan;
}

RolloutPlan RolloutPlanner::Conclude(v1::Rollout record, v1::Rollout::State state,
                                     std::string_view outcome) const {
  record.set_state(state);
  record.set_outcome(std::string(outcome));
  record.set_changed_ms(now_ms_);
  record.clear_chosen();
  record.clear_step_first();
  record.clear_awaited_jobs();
  record.clear_chosen_services();
  record.clear_released();
  record.clear_working_services();
  record.clear_credential_prefixes();
  if (state == v1::Rollout::HALTED || state == v1::Rollout::REVERTED) {
    record.set_last_failed_id(record.id());
    record.set_last_failed_ms(now_ms_);
  }
  if (state == v1::Rollout::COMMITTED && record.last_failed_id() != record.id())
    ResetPauseAfterHarm(*staged_.changes, &record);
  RolloutPlan plan = Store(std::move(record));
  AddDeletePrefix(ChangeSetPrefix(plan.record.id()), &plan.txn);
  AddDeletePrefix(ReplacedRecordKey(staged_.rule.prefix()), &plan.txn);
  plan.note.set_why(AsReason(outcome));
  plan.staging = command::v1::ROLLOUT_END;
  return plan;
}

absl::StatusOr<RolloutPlan> RolloutPlanner::Start(bool even_if_failed) const {
  if (!INVARIANT(staged_.waiting.has_value() && staged_.in_progress() == nullptr))
    return base::ErrInvariant();
  v1::Rollout record = staged_.waiting.value_or(v1::Rollout());
  const absl::StatusOr<ChangeSet> changes = ReadChangeSet(RangesOf(view_), record.id());
  if (!changes.ok()) return changes.status();
  etcdserverpb::TxnRequest unchanged;
  ChangeSet effective;
  record.clear_keys();
  record.clear_bytes();
  const absl::StatusOr<std::string> conflict = DescribeChangeSince(*changes, record.id());
  if (!conflict.ok()) return conflict.status();
  const auto visit_key = [&](const std::string& key, const auto& value, const StoredRecord& now) {
    if (AlreadyHasValue(now, value))
      return AddDelete(ChangeSetPrefix(record.id()) + key, &unchanged);
    effective.emplace(key, value);
    std::string& scope = *record.mutable_scope();
    if (record.keys() == 0) scope = key;
    scope.erase(std::ranges::mismatch(scope, key).in1, scope.end());
    record.set_keys(record.keys() + 1);
    record.set_bytes(record.bytes() + std::ssize(key) + (value ? std::ssize(*value) : 0));
    record.set_base_digest(record.base_digest() + BaseDigestOf(key, now));
  };
  if (absl::Status status = ForEachRecord(view_, *changes, visit_key); !status.ok()) return status;
  *record.mutable_rule() = staged_.rule;
  record.set_state(v1::Rollout::TRYING);
  record.set_base_revision(view_.applied().revision);
  record.set_changed_ms(now_ms_);
  if (staged_.current.has_value()) {
    record.set_last_failed_id(staged_.current->last_failed_id());
    record.set_last_failed_ms(staged_.current->last_failed_ms());
    *record.mutable_failures() = staged_.current->failures();
  }
  if (even_if_failed && FindFailure(effective, record) != 0) ForgetFailuresOf(effective, &record);
  if (even_if_failed) {
    ForgetHaltsOf(effective, &record);
    ResetPauseAfterHarm(effective, &record);
  }
  // Only a push starts a change even if it has failed, and a push is not watched.
  const absl::StatusOr<std::string> refusal = WhyNotTried(effective, record, even_if_failed);
  if (!refusal.ok()) return refusal.status();
  record.set_is_suspected(FindFailure(effective, record, ChangeFault::kSuspected) != 0);
  RolloutPlan plan;
  if (record.incarnation() != incarnation_) {
    plan = Conclude(record, v1::Rollout::HALTED, "the store was restored after it was proposed");
  } else if (record.keys() == 0) {
    plan = Conclude(record, v1::Rollout::UNCHANGED, "");
  } else if (!conflict->empty()) {
    // The rollout must not undo a push or a rollback that its proposer did not know about.
    plan = Conclude(record, v1::Rollout::HALTED, *conflict + ", after it was proposed");
  } else if (!refusal->empty()) {
    plan = Conclude(record, v1::Rollout::HALTED, *refusal);
  } else {
    plan = Store(record);
    plan.txn.MergeFrom(unchanged);
  }
  const std::string& prefix = staged_.rule.prefix();
  RequireUnchanged(RuleKey(prefix), staged_.rule_revision, &plan.txn);
  RequireUnchanged(WaitingKey(prefix), staged_.waiting_revision, &plan.txn);
  AddDelete(WaitingKey(prefix), &plan.txn);
  return plan;
}

absl::StatusOr<std::string> RolloutPlanner::WhyNotTried(const ChangeSet& differences,
                                                        const v1::Rollout& record,
                                                        bool is_push) const {
  if (std::string why = WhyNotAgain(differences, record, now_ms_); !why.empty()) return why;
  return WhyNotRevertible(view_, differences, !is_push && staged_.rule.watch_ms() > 0);
}

absl::StatusOr<ChangeSet> RolloutPlanner::WaitingDifferences() const {
  const int64_t id = staged_.waiting.has_value() ? staged_.waiting->id() : 0;
  const absl::StatusOr<ChangeSet> changes = ReadChangeSet(RangesOf(view_), id);
  return changes.ok() ? DifferencesOf(*changes) : changes.status();
}

absl::StatusOr<ChangeSet> RolloutPlanner::DifferencesOf(const ChangeSet& changes) const {
  ChangeSet differences;
  const auto add = [&](const std::string& key, const auto& value, const StoredRecord& now) {
    if (!AlreadyHasValue(now, value)) differences.emplace(key, value);
  };
  if (absl::Status status = ForEachRecord(view_, changes, add); !status.ok()) return status;
  return differences;
}

absl::StatusOr<RolloutPlan> RolloutPlanner::DropWaiting(std::string_view why,
                                                        ChangeFault fault) const {
  RolloutPlan plan;
  plan.record = staged_.waiting.value_or(v1::Rollout());
  plan.record.set_state(v1::Rollout::HALTED);
  plan.record.set_outcome(std::string(why));
  if (fault != ChangeFault::kNone && staged_.current.has_value()) {
    v1::Rollout current = *staged_.current;
    current.set_id(plan.record.id());  // The failure names the dropped proposal.
    const absl::StatusOr<ChangeSet> changes = WaitingDifferences();
    if (!changes.ok()) return changes.status();
    RememberFailure(*changes, &current, fault, now_ms_);
    current.set_id(staged_.current->id());
    plan.txn = Store(std::move(current)).txn;
  }
  const std::string key = WaitingKey(staged_.rule.prefix());
  RequireUnchanged(key, staged_.waiting_revision, &plan.txn);
  AddDelete(key, &plan.txn);
  AddDeletePrefix(ChangeSetPrefix(plan.record.id()), &plan.txn);
  plan.note.set_kind(Note::ROLLOUT);
  plan.note.set_revision(plan.record.id());
  plan.note.set_why(AsReason(why));
  plan.staging = command::v1::ROLLOUT_END;
  return plan;
}

RolloutPlan RolloutPlanner::Update(const v1::Rollout& next) const {
  RolloutPlan plan = Store(next);
  // An update that restricts a revert must pass the NOSPACE alarm, as the revert itself does.
  if (next.state() == v1::Rollout::WATCHING) plan.staging = command::v1::ROLLOUT_END;
  return plan;
}

RolloutPlan RolloutPlanner::End(v1::Rollout::State state, std::string_view outcome,
                                ChangeFault fault, std::string_view evidence) const {
  v1::Rollout record = *staged_.in_progress();
  if (!evidence.empty()) record.set_evidence(std::string(evidence));
  RememberFailure(*staged_.changes, &record, fault, now_ms_);
  return Conclude(std::move(record), state, outcome);
}

RolloutPlan RolloutPlanner::ExcludeKeys(const std::vector<std::string>& keys,
                                        std::string_view why) const {
  if (keys.size() == staged_.changes->size()) return End(v1::Rollout::COMMITTED, why);
  v1::Rollout record = *staged_.in_progress();
  record.set_keys(record.keys() - std::ssize(keys));
  RolloutPlan plan = Store(std::move(record));
  for (const std::string& key : keys) AddDelete(ChangeSetPrefix(plan.record.id()) + key, &plan.txn);
  plan.staging = command::v1::ROLLOUT_END;
  return plan;
}

// Fails if the waiting proposal restores a key of the change. Its author has then withdrawn the
// change, as with `git revert` (Rollout S14).
absl::Status RolloutPlanner::CheckNotRestored() const {
  if (!staged_.waiting.has_value()) return absl::OkStatus();
  const std::string set = ChangeSetPrefix(staged_.waiting->id());
  for (const auto& [key, value] : *staged_.changes) {
    const absl::StatusOr<StoredRecord> entry = view_.Get(set + key);
    if (!entry.ok()) return entry.status();
    const std::string next = entry->value_or(storage::KeyValue()).value;
    if (next.empty()) continue;
    const absl::StatusOr<StoredRecord> now = view_.Get(key);
    if (!now.ok()) return now.status();
    const StoredRecord& stored = *now;
    if (next !=
        EncodeChangeSetEntry(stored.has_value() ? std::optional(stored->value) : std::nullopt))
      continue;
    return absl::AbortedError(fmt::format("{} takes back its change of '{}'",
                                          NameOfRollout(*staged_.waiting),
                                          base::EscapeForMessage(key)));
  }
  return absl::OkStatus();
}

absl::Status RolloutPlanner::CheckKeys() const {
  if (absl::Status status = CheckNotRestored(); !status.ok()) return status;
  uint64_t digest = 0;
  absl::Status read = ForEachRecord(
      view_, *staged_.changes, [&digest](const std::string& key, const auto&, const auto& now) {
        digest += BaseDigestOf(key, now);
      });
  if (!read.ok() || digest == staged_.in_progress()->base_digest()) return read;
  const auto what = DescribeChangeSince(*staged_.changes, staged_.in_progress()->base_revision());
  if (!what.ok()) return what.status();
  return absl::AbortedError(fmt::format("{}, after the rollout had started",
                                        what->empty() ? "one of its keys was changed" : *what));
}

absl::StatusOr<std::string> RolloutPlanner::DescribeChangeSince(const ChangeSet& changes,
                                                                int64_t since) const {
  const v1::Rollout& last = staged_.current ? *staged_.current : v1::Rollout::default_instance();
  std::string what;
  if (view_.applied().revision == since) return what;
  for (const auto& entry : changes) {
    const auto name = [&](const storage::EventView& event) {
      if (event.revision == last.committed_revision() ||
          event.revision == last.reverted_revision()) {
        return true;
      }
      what = fmt::format("'{}' was changed {}", base::EscapeForMessage(entry.first),
                         DescribeRevision(view_, event.revision));
      return false;
    };
    absl::Status read = view_.ScanKeyHistory(entry.first, since, name);
    if (!read.ok() && !absl::IsOutOfRange(read)) return read;
    if (!what.empty()) break;
  }
  return what;
}

// Lets this revision pass the guards of mirrors (Changes K1).
absl::Status RolloutPlanner::AddOwnApproval(RolloutPlan* plan) const {
  v1::Acceptance approval;
  approval.set_incarnation(incarnation_);
  approval.set_prefix(plan->record.scope().substr(0, kRulePrefixBytesMax));
  const std::string key = AcceptedOnlyKey(view_.applied().revision);
  const absl::Status status = RequireAsInView(view_, key, &plan->txn);
  return status.ok() ? AddApproval(view_, key, approval, &plan->txn) : status;
}

absl::StatusOr<RolloutPlan> RolloutPlanner::Commit(std::string_view push_reason,
                                                   std::string_view caveat,
                                                   std::span<const uint32_t> working_services,
                                                   std::string_view evidence) const {
  // A push is more recent than the waiting proposal, so that proposal cannot block it.
  StagedPrefix checked = staged_;
  if (!push_reason.empty()) checked.waiting.reset();
  absl::Status keys = RolloutPlanner(view_, checked, incarnation_, now_ms_).CheckKeys();
  if (!keys.ok()) return keys;
  v1::Rollout record = *staged_.in_progress();
  const auto is_staged = [&](const auto& change) {
    return change.first.starts_with(staged_.rule.prefix());
  };
  if (!INVARIANT(record.state() == v1::Rollout::TRYING) ||
      !INVARIANT(record.keys() == std::ssize(*staged_.changes)) ||
      !INVARIANT(std::ranges::all_of(*staged_.changes, is_staged))) {
    return base::ErrInvariant();
  }
  record.set_state(v1::Rollout::WATCHING);
  record.set_changed_ms(now_ms_);
  record.set_caveat(std::string(caveat));
  record.set_evidence(std::string(evidence));
  record.clear_chosen_services();
  record.clear_released();
  record.mutable_working_services()->Assign(working_services.begin(), working_services.end());
  const bool pushed = !push_reason.empty();
  RolloutPlan plan = !pushed && record.rule().watch_ms() > 0
                         ? Store(record)
                         : Conclude(record, v1::Rollout::COMMITTED,
                                    pushed ? fmt::format("pushed: {}", push_reason) : "");
  plan.staging = command::v1::ROLLOUT_STEP;
  plan.note.set_kind(pushed ? Note::PUSH : Note::ROLLOUT_COMMIT);
  plan.note.set_why(pushed ? std::string(push_reason) : record.why());
  plan.note.set_from(record.from());
  RequireUnchanged(WaitingKey(staged_.rule.prefix()), staged_.waiting_revision, &plan.txn);
  const bool is_watched = plan.record.state() == v1::Rollout::WATCHING;
  absl::Status status = AddCommitWrites(view_, *staged_.changes, is_watched, &plan.txn);
  // Start cannot know the size of the record, and an earlier release may have started the rollout.
  if (is_watched && plan.txn.ByteSizeLong() > kCommitWithCopiesBytesMax)
    return absl::AbortedError(std::string(kCommitIsTooLarge));
  if (status.ok() && record.accept()) status = AddOwnApproval(&plan);
  if (!status.ok()) return status;
  return plan;
}

absl::StatusOr<RolloutPlan> RolloutPlanner::Revert(std::string_view why, ChangeFault fault,
                                                   CredentialPrefixes credential_prefixes) const {
  v1::Rollout record = *staged_.in_progress();
  for (const std::string& prefix : record.credential_prefixes())
    credential_prefixes.try_emplace(prefix);
  RememberFailure(*staged_.changes, &record, fault, now_ms_);
  const int64_t committed = record.committed_revision();
  if (!INVARIANT(record.state() == v1::Rollout::WATCHING) ||
      !INVARIANT(committed > record.base_revision())) {
    return base::ErrInvariant();
  }
  etcdserverpb::TxnRequest writes;
  int64_t kept = 0;
  int64_t credentials = 0;
  absl::Status status;
  const auto revert = [&](const std::string& key, const auto& value, const StoredRecord& now) {
    mvccpb::KeyValue old;
    status.Update(ReadReplaced(view_, key, committed, &old));
    const bool untouched = ModRevisionOf(now) == (value.has_value() ? committed : 0);
    // A key must not be restored without the lease that it had (Changes H7).
    if (!status.ok() || !untouched || old.lease() != 0) {
      ++kept;
      return;
    }
    if (IsCredentialKey(credential_prefixes, key)) {
      ++credentials;
      return;
    }
    RequireUnchanged(key, ModRevisionOf(now), &writes);
    if (old.version() == 0) return AddDelete(key, &writes);
    AddPut(key, old.value(), &writes);
    etcdserverpb::PutRequest& put = *writes.mutable_success()->rbegin()->mutable_request_put();
    put.set_holdfast_expires(old.holdfast_expires());
    put.set_holdfast_metadata(old.holdfast_metadata());
  };
  status.Update(ForEachRecord(view_, *staged_.changes, revert));
  if (absl::IsOutOfRange(status) || (status.ok() && credentials > 0 && writes.success().empty())) {
    record.set_last_failed_id(record.id());
    record.set_last_failed_ms(now_ms_);
    return Conclude(record, v1::Rollout::COMMITTED,
                    fmt::format("it could not be reverted, because {}: {}",
                                status.ok() ? "a client mirrors its keys as credentials"
                                            : "its history was compacted",
                                why));
  }
  if (!status.ok()) return status;
  std::string outcome(why);
  if (kept > 0) {
    outcome += fmt::format(
        " ({} of its keys stay as they are, because they were changed again or had a lease)", kept);
  }
  if (credentials > 0) {
    outcome += fmt::format(
        " ({} of its keys stay as they are, because a client mirrors them as credentials)",
        credentials);
  }
  RolloutPlan plan = Conclude(record, v1::Rollout::REVERTED, outcome);
  plan.note.set_kind(Note::ROLLOUT_REVERT);
  plan.txn.MergeFrom(writes);
  if (status = AddOwnApproval(&plan); !status.ok()) return status;
  return plan;
}

absl::StatusOr<RolloutPlan> PlanSetRule(const StagingState& state, const v1::Rule& rule) {
  for (const auto& [prefix, staged] : state.prefixes) {
    if (prefix == rule.prefix() || !PrefixesOverlap(prefix, rule.prefix())) continue;
    return absl::FailedPreconditionError(
        fmt::format("holdfast: {} overlaps {}, which has a rule, and rules cannot nest: remove "
                    "that rule first",
                    base::EscapeForMessage(rule.prefix()), base::EscapeForMessage(prefix)));
  }
  if (state.prefixes.size() >= kRulesMax && !state.prefixes.contains(rule.prefix())) {
    return absl::ResourceExhaustedError(
        fmt::format("holdfast: there are {} rules, which is the limit: remove one", kRulesMax));
  }
  RolloutPlan plan;
  etcdserverpb::Compare* const no_newer_rule = plan.txn.add_compare();
  no_newer_rule->set_key(std::string(kRuleKeys));
  no_newer_rule->set_range_end(base::PrefixEnd(kRuleKeys));
  no_newer_rule->set_target(etcdserverpb::Compare::MOD);
  no_newer_rule->set_result(etcdserverpb::Compare::LESS);
  no_newer_rule->set_mod_revision(state.revision + 1);
  AddPut(RuleKey(rule.prefix()), EncodeMarker(rule), &plan.txn);
  plan.note.set_kind(Note::RULE);
  return plan;
}

RolloutPlan PlanRemoveRule(const StagedPrefix& staged) {
  RolloutPlan plan;
  const std::string& prefix = staged.rule.prefix();
  for (const auto& [key, revision] : {std::pair(RuleKey(prefix), staged.rule_revision),
                                      std::pair(RolloutKey(prefix), staged.current_revision),
                                      std::pair(WaitingKey(prefix), staged.waiting_revision)}) {
    RequireUnchanged(key, revision, &plan.txn);
    AddDelete(key, &plan.txn);
  }
  AddDeletePrefix(ReplacedRecordKey(prefix), &plan.txn);
  if (staged.current.has_value()) AddDeletePrefix(ChangeSetPrefix(staged.current->id()), &plan.txn);
  if (staged.waiting.has_value()) AddDeletePrefix(ChangeSetPrefix(staged.waiting->id()), &plan.txn);
  plan.note.set_kind(Note::RULE);
  plan.staging = command::v1::ROLLOUT_END;
  return plan;
}

}  // namespace holdfast::server
