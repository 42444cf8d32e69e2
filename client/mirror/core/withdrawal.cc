#include "client/mirror/core/withdrawal.h"

#include <algorithm>
#include <utility>

namespace holdfast::internal {
namespace {

JournalPosition JournalPositionOf(const Version& version) {
  return {version.store_records().Digest(), version.store, version.revision};
}

JournalChange RejectionAt(const Version& served, uint64_t revision) {
  const JournalPosition at = JournalPositionOf(served);
  return {.before = at.digest, .after = at, .rejected_revision = revision};
}

}  // namespace

std::optional<JournalChange> JournalChangeBetween(const Version& served, const Version& next) {
  const StoreRecords before = served.store_records();
  const StoreRecords after = next.store_records();
  JournalChange change = {.before = before.Digest(),
                          .after = JournalPositionOf(next),
                          .other_history = !next.SameHistory(served)};
  if (change.before == change.after.digest && !change.other_history) return std::nullopt;
  before.ForEachChangedKey(after, [&](std::string_view key) {
    if (const std::optional<EntryView> entry = after.Find(key)) {
      change.put.push_back(entry->ToEntry());
    } else {
      change.deleted.emplace_back(key);
    }
  });
  return change;
}

std::optional<JournalChange> Withdrawal::WithdrawChanges(const Version& served,
                                                         const Version& rejected,
                                                         size_t cause_keys_max) {
  const StoreRecords newer = rejected.store_records();
  size_t changed = 0;
  served.store_records().ForEachChangedKey(newer, [&changed](std::string_view) { ++changed; });
  const bool is_the_cause = changed <= cause_keys_max;
  JournalChange change = RejectionAt(served, rejected.revision);
  served.store_records().ForEachChangedKey(newer, [&](std::string_view key) {
    const uint64_t written_at = newer.Find(key).value_or(EntryView()).mod_revision;
    if (is_the_cause) cause_.emplace(key, written_at);
    const auto held = cause_.find(key);
    if (held != cause_.end() && held->second == written_at) return;
    if (!Contains(key)) change.withdrawn.emplace_back(key);
  });
  return Add(std::move(change));
}

// The empty key stands for all keys, including new ones. The individual keys are listed too,
// because the accounts of a 1.0.0 library look only for those.
std::optional<JournalChange> Withdrawal::WithdrawAll(const Version& served, uint64_t revision) {
  if (Contains("")) {
    until_revision_ = revision;
    return std::nullopt;
  }
  JournalChange change = RejectionAt(served, revision);
  change.withdrawn.emplace_back();
  served.store_records().ScanFrom("", [&](const EntryView& entry) {
    if (!Contains(entry.key)) change.withdrawn.emplace_back(entry.key);
    return true;
  });
  return Add(std::move(change));
}

std::optional<JournalChange> Withdrawal::Add(JournalChange change) {
  if (change.withdrawn.empty()) return std::nullopt;
  keys_ =
      KeysWith(std::make_shared<WithdrawnKeys>(change.withdrawn.begin(), change.withdrawn.end()));
  until_revision_ = change.rejected_revision;
  return change;
}

std::optional<JournalChange> Withdrawal::Withdraw(const Version& served, uint64_t revision,
                                                  std::vector<std::string> keys) {
  std::erase_if(keys, [this](const std::string& key) { return Contains(key); });
  JournalChange change = RejectionAt(served, std::max(revision, keys_ ? until_revision_ : 0));
  change.withdrawn = std::move(keys);
  return Add(std::move(change));
}

void Withdrawal::Restore(const std::vector<std::string>& keys, uint64_t revision) {
  if (keys.empty()) return;
  keys_ = std::make_shared<WithdrawnKeys>(keys.begin(), keys.end());
  until_revision_ = revision;
}

void Withdrawal::EndAt(const Version& served, const Version& next) {
  cause_.clear();
  if (next.revision >= until_revision_ || !next.SameHistory(served)) Clear();
}

bool Withdrawal::Clear() {
  is_unrecorded_ = false;
  return std::exchange(keys_, nullptr) != nullptr;
}

std::shared_ptr<const WithdrawnKeys> Union(const std::shared_ptr<const WithdrawnKeys>& a,
                                           const std::shared_ptr<const WithdrawnKeys>& b) {
  if (a == nullptr) return b;
  if (b == nullptr) return a;
  auto both = std::make_shared<WithdrawnKeys>(*a);
  both->insert(b->begin(), b->end());
  return both;
}

}  // namespace holdfast::internal
