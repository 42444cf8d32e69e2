// What MirrorImpl does for a prefix in which any change may be a revocation
// (docs/internals/mirror.md, "Fail-closed prefixes"): it journals what it serves, and withdraws
// what it knows to be outdated.
#include <memory>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "client/mirror/mirror_impl.h"

namespace holdfast::internal {
namespace {

JournalPosition JournalPositionOf(const Version& version) {
  return {version.of_store().Digest(), version.store, version.revision};
}

}  // namespace

void MirrorImpl::AppendToJournal(const JournalChange& change) {
  if (files_ == nullptr || keeper_ == nullptr) return;
  const absl::Status status = files_->NoteChange(change);
  if (status.ok()) return;
  // A restart must not begin with a copy that lacks this change. NoteChange has removed it, and
  // this removes one that is being written.
  keeper_->RemoveAll(slot_);
  disk_failing_ = true;
  if (change.refused_revision != 0) withdrawal_unwritten_ = true;
  TellDiskProblem(absl::Status(
      status.code(), fmt::format("{}; the outdated disk cache is removed", base::Message(status))));
}

bool MirrorImpl::JournalChangeTo(const Version& next) {
  if (!keeps_revocations() || !usable_ || files_ == nullptr) return false;
  const StoreRecords before = accepted_.of_store();
  const StoreRecords after = next.of_store();
  JournalChange change = {.before = before.Digest(),
                          .after = JournalPositionOf(next),
                          .other_history = !next.SameHistory(accepted_)};
  if (change.before == change.after.digest && !change.other_history) return false;
  before.ForEachChangedKey(after, [&](std::string_view key) {
    if (const std::optional<EntryView> entry = after.Find(key)) {
      change.put.push_back(entry->ToEntry());
    } else {
      change.deleted.emplace_back(key);
    }
  });
  AppendToJournal(change);
  return true;
}

// A revision that is refused by itself is what the service has asked to be protected from, so its
// keys keep their old values. Any other change may be a revocation that waits behind it.
void MirrorImpl::Withdraw(const Version& refused, const absl::Status& why) {
  if (!fails_closed() || adopters_guard_ != nullptr || !usable_) return;
  if (!refused.SameHistory(accepted_)) return;
  const bool alone = refused_revision_ == 0 && refused.layer == accepted_.layer &&
                     refused.change_before_last <= accepted_.revision &&
                     !absl::IsDeadlineExceeded(why);
  const StoreRecords newer = refused.of_store();
  const JournalPosition at = JournalPositionOf(accepted_);
  JournalChange change = {.before = at.digest, .after = at, .refused_revision = refused.revision};
  accepted_.of_store().ForEachChangedKey(newer, [&](std::string_view key) {
    const uint64_t written_at = newer.Find(key).value_or(EntryView()).mod_revision;
    if (alone) refused_keys_.emplace(key, written_at);
    const auto held = refused_keys_.find(key);
    if (held != refused_keys_.end() && held->second == written_at) return;
    if (withdrawn_ == nullptr || !withdrawn_->contains(key)) change.withdrawn.emplace_back(key);
  });
  AddWithdrawal(change);
}

// For a full sync that was too large to be examined. The empty key stands for all keys, also new
// ones. The others are for older libraries, behind an agent or in the same directory.
void MirrorImpl::WithdrawAll(uint64_t revision) {
  if (!fails_closed() || adopters_guard_ != nullptr || !usable_) return;
  const JournalPosition at = JournalPositionOf(accepted_);
  JournalChange change = {.before = at.digest, .after = at, .refused_revision = revision};
  if (withdrawn_ != nullptr && withdrawn_->contains("")) {
    withdrawn_until_ = revision;
    return;
  }
  change.withdrawn.emplace_back();
  accepted_.of_store().ScanFrom("", [&](const EntryView& entry) {
    if (withdrawn_ == nullptr || !withdrawn_->contains(entry.key))
      change.withdrawn.emplace_back(entry.key);
    return true;
  });
  AddWithdrawal(change);
}

void MirrorImpl::AddWithdrawal(const JournalChange& change) {
  if (change.withdrawn.empty()) return;
  auto keys = std::make_shared<WithdrawnKeys>(change.withdrawn.begin(), change.withdrawn.end());
  if (withdrawn_ != nullptr) keys->insert(withdrawn_->begin(), withdrawn_->end());
  withdrawn_ = std::move(keys);
  withdrawn_until_ = change.refused_revision;
  AppendToJournal(change);
}

void MirrorImpl::EndWithdrawalAt(const Version& served) {
  refused_keys_.clear();
  if (served.revision < withdrawn_until_ && served.SameHistory(accepted_)) return;
  withdrawn_ = nullptr;
  withdrawal_unwritten_ = false;
}

std::shared_ptr<const WithdrawnKeys> MirrorImpl::AllWithdrawn() const {
  if (withdrawn_ == nullptr) return agents_withdrawn_;
  if (agents_withdrawn_ == nullptr) return withdrawn_;
  auto both = std::make_shared<WithdrawnKeys>(*withdrawn_);
  both->insert(agents_withdrawn_->begin(), agents_withdrawn_->end());
  return both;
}

absl::Status MirrorImpl::CheckWithdrawn(std::string_view begin, std::string_view end,
                                        const VersionInfo& info) const {
  if (info.withdrawn == nullptr || adopted_) return absl::OkStatus();
  const auto refuse = [&](std::string_view key, std::string_view state) {
    absl::Status status = absl::FailedPreconditionError(
        fmt::format("\"{}\" {} in the store, but the update is blocked by an earlier "
                    "change that was rejected. A fail-closed prefix does not serve the old value. "
                    "`holdfastctl clients` shows the rejected revision",
                    base::Printable(key), state));
    SetBestAvailable(status, FreshnessOf(info));
    return status;
  };
  const bool is_override =
      info.layer != nullptr && info.layer->file.Names(begin) && end == std::string(begin) + '\0';
  if (info.withdrawn->contains("") && !is_override) return refuse(begin, "may have changed");
  for (auto key = info.withdrawn->lower_bound(begin);
       key != info.withdrawn->end() && (end.empty() || *key < end); ++key) {
    if (info.layer != nullptr && info.layer->file.Names(*key)) continue;
    return refuse(*key, "has changed");
  }
  return absl::OkStatus();
}

}  // namespace holdfast::internal
