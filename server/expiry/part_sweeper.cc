#include "server/expiry/part_sweeper.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "base/log.h"
#include "base/log_limit.h"
#include "base/prefix_end.h"
#include "base/strings.h"
#include "replication/raft_node.h"
#include "server/apply/marker_writes.h"
#include "server/request/admission.h"
#include "server/request/write_metadata.h"

namespace holdfast::server {
namespace {

using protocol::kWorkersKvDataPrefix;
using protocol::Upload;
using storage::MvccStore;

constexpr absl::Duration kSweepInterval = absl::Seconds(1);
// Each step may read 1 MiB.
constexpr int kScanStepsPerSweep = 100;

// Deletions count as writes too, until they are compacted.
bool WasWrittenSince(const MvccStore::View& view, storage::KeySpan keys, int64_t revision) {
  bool found = false;
  const auto first = [&found](std::string_view /*key*/, int64_t /*revision*/) {
    found = true;
    return false;
  };
  return view.ScanChanged(keys, revision, first).ok() && found;
}

bool HasKeysOfWorkersKv(const MvccStore::View& view) {
  const std::string end = base::PrefixEnd(kWorkersKvDataPrefix);
  return WasWrittenSince(view, storage::KeySpan::Of(kWorkersKvDataPrefix, end), 0);
}

// Returns the first record in the range, without its value.
absl::StatusOr<std::optional<storage::KeyValue>> FirstRecordIn(const MvccStore::View& view,
                                                               std::string begin, std::string end) {
  storage::RangeResult found;
  const absl::Status status = view.Range({.key = std::move(begin),
                                          .range_end = std::move(end),
                                          .limit = 1,
                                          .keys_only = true,
                                          .page_bytes = 1},
                                         &found);
  if (!status.ok()) return status;
  return found.kvs.empty() ? std::nullopt : std::optional(std::move(found.kvs.front()));
}

// Deletes the parts only if they are unchanged, because a rollback may be writing them again.
void RemoveParts(const Upload& upload, int64_t seen_revision, etcdserverpb::TxnRequest* txn) {
  etcdserverpb::DeleteRangeRequest* const parts =
      txn->add_success()->mutable_request_delete_range();
  parts->set_key(upload.PartsPrefix());
  parts->set_range_end(base::PrefixEnd(parts->key()));
  etcdserverpb::Compare* const unchanged = txn->add_compare();
  unchanged->set_key(parts->key());
  unchanged->set_range_end(parts->range_end());
  unchanged->set_target(etcdserverpb::Compare::MOD);
  unchanged->set_result(etcdserverpb::Compare::LESS);
  unchanged->set_mod_revision(seen_revision + 1);
}

// This is needed if the key no longer expires, or if it was renewed and release 0.13.0 has given
// the parts its former expiry.
void ClearExpiryOfParts(const Upload& upload, std::string_view manifest,
                        etcdserverpb::TxnRequest* txn) {
  const size_t parts = protocol::Manifest::Decode(manifest).value_or(protocol::Manifest()).parts();
  for (size_t part = 0; part < parts; ++part) {
    AddPut(upload.PartKey(part), "", txn);
    txn->mutable_success()->rbegin()->mutable_request_put()->set_ignore_value(true);
  }
}

void WarnOfFailedRemoval(const absl::Status& status) {
  static base::LogLimit limit;
  if (const auto suppressed = limit.Allow()) {
    LOG_WARN("the parts of a large value cannot be cleaned up for now, and are tried again: {}{}",
             base::Message(status), base::SuppressedSuffix(*suppressed));
  }
}

}  // namespace

PartSweeper::PartSweeper(const MemberContext& member)
    : member_(member), ticker_(member.runtime, kSweepInterval, [this] { Tick(); }) {
  member.machine->AddListener(this);
}

void PartSweeper::Stop() {
  task_.Stop();
  ticker_.Stop();
}

void PartSweeper::OnEvent(const storage::EventView& event) {
  if (!event.kv.key.starts_with(kWorkersKvDataPrefix)) return;
  if (const std::optional<Upload> upload = Upload::OfPart(event.kv.key)) {
    if (!event.is_delete)
      AddCandidate(*upload, {member_.runtime->Now() + kUploadPauseMax}, /*replaces=*/true);
  } else if (event.previous.has_value()) {
    if (const std::optional<Upload> former = Upload::NamedBy(event.kv.key, event.previous->value))
      AddCandidate(*former, {member_.runtime->Now(), event.revision}, /*replaces=*/true);
  }
}

void PartSweeper::OnApplied(const storage::AppliedState& /*state*/, const ApplyEffects& /*effects*/,
                            bool events) {
  // The batch began before the sweeper became active.
  if (!events && is_active_) has_missed_events_ = true;
}

void PartSweeper::AddCandidate(const Upload& upload, Due due, bool replaces) {
  const std::lock_guard lock(mutex_);
  if (candidates_.size() >= kCandidatesMax && !candidates_.contains(upload)) {
    has_missed_events_ = true;
    return;
  }
  const auto entry = candidates_.try_emplace(upload, due).first;
  if (replaces) entry->second = due;
}

// Activates or deactivates the sweeper, and returns true if it is active.
bool PartSweeper::UpdateActive() {
  if (member_.node->status().role != raft::Role::kLeader || !member_.admission->CheckTrust().ok()) {
    is_active_ = false;
    const std::lock_guard lock(mutex_);
    candidates_.clear();
  } else if (!is_active_ && HasKeysOfWorkersKv(*member_.machine->store()->NewView())) {
    is_active_ = true;
    has_missed_events_ = true;
  }
  return is_active_;
}

void PartSweeper::Tick() {
  if (!UpdateActive()) return;
  if (scan_from_.empty() && has_missed_events_.exchange(false)) scan_from_ = kWorkersKvDataPrefix;
  // After an error, the next sweep continues at the same key.
  member_.StopIfDamaged(ContinueScan());
  for (const Upload& upload : TakeDueCandidates()) {
    const absl::StatusOr<bool> again = Examine(upload, /*is_over=*/true);
    if (!again.ok()) WarnOfFailedRemoval(again.status());
    if (again.value_or(true)) {
      const absl::Duration pause = again.ok() ? absl::ZeroDuration() : kUploadPauseMax;
      AddCandidate(upload, {member_.runtime->Now() + pause}, /*replaces=*/false);
    }
  }
}

// Reads one key of each namespace and one part of each upload.
absl::Status PartSweeper::ContinueScan() {
  for (int step = 0; step < kScanStepsPerSweep && !scan_from_.empty(); ++step) {
    const auto first = FirstRecordIn(*member_.machine->store()->NewView(), scan_from_,
                                     base::PrefixEnd(kWorkersKvDataPrefix));
    if (!first.ok()) return first.status();
    const std::string key = first->value_or(storage::KeyValue()).key;
    if (const std::optional<Upload> upload = Upload::OfPart(key)) {
      if (Examine(*upload, /*is_over=*/false).value_or(true))
        AddCandidate(*upload, {member_.runtime->Now() + kUploadPauseMax}, /*replaces=*/false);
      scan_from_ = base::PrefixEnd(upload->PartsPrefix());
    } else if (!key.empty()) {
      const std::string_view prefix = protocol::NamespacePrefixOf(key);
      scan_from_ = std::max(key + '\0', prefix.empty() ? "" : std::string(prefix) + '\xff');
    } else {
      scan_from_.clear();
    }
  }
  return absl::OkStatus();
}

std::vector<Upload> PartSweeper::TakeDueCandidates() {
  const absl::Duration now = member_.runtime->Now();
  const int64_t applied = member_.machine->applied_state().revision;
  std::vector<Upload> due;
  const std::lock_guard lock(mutex_);
  std::erase_if(candidates_, [&](const auto& candidate) {
    const bool is_due = candidate.second.at <= now && candidate.second.revision <= applied;
    if (is_due) due.push_back(candidate.first);
    return is_due;
  });
  return due;
}

absl::StatusOr<bool> PartSweeper::Examine(const Upload& upload, bool is_over) {
  command::v1::Command command;
  command::v1::Note note;
  {
    const std::shared_ptr<MvccStore> store = member_.machine->store();
    const std::unique_ptr<MvccStore::View> view = store->NewView();
    const std::string prefix = upload.PartsPrefix();
    const auto first = FirstRecordIn(*view, prefix, base::PrefixEnd(prefix));
    if (!first.ok()) return first.status();
    const storage::KeyValue part = first->value_or(storage::KeyValue());
    if (part.key.empty()) return false;
    const absl::StatusOr<std::optional<storage::KeyValue>> found = view->Get(upload.key);
    if (!found.ok()) return found.status();
    const storage::KeyValue owner = found->value_or(storage::KeyValue());
    RequireUnchanged(upload.key, owner.mod_revision, command.mutable_txn());
    if (Upload::NamedBy(upload.key, owner.value) != upload) {
      // A write to the key ends its earlier uploads (Workers KV C3).
      const auto key = storage::KeySpan::Of(upload.key, "");
      if (!is_over && !WasWrittenSince(*view, key, part.mod_revision)) return true;
      RemoveParts(upload, view->applied().revision, command.mutable_txn());
      note.set_why("removal of parts that no value refers to");
    } else {
      if (part.expires == 0 || (owner.expires != 0 && owner.expires <= part.expires)) return false;
      ClearExpiryOfParts(upload, owner.value, command.mutable_txn());
      note.set_why("renewal of the parts of a value that was renewed");
    }
  }
  command.set_by_member(true);
  command.set_note(EncodeWithTime(note, member_.runtime->WallTime()));
  const absl::Status status = task_.Propose(*member_.pipeline, std::move(command));
  if (!status.ok()) return status;
  return true;  // The transaction's compares may have failed.
}

}  // namespace holdfast::server
