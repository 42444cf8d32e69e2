#include "agent/mirror/served_changes.h"

#include <algorithm>

#include "agent/mirror/event_buffer.h"

namespace holdfast::agent {
namespace {

using ChangeKind = KeyChange::Kind;

// The memory that a listed key or a replaced record takes, in addition to its bytes.
constexpr size_t kListedOverheadBytes = 170;
constexpr size_t kReplacedOverheadBytes = 256;

uint64_t FingerprintOf(const std::optional<EntryView>& record) {
  return record.has_value() ? internal::DigestOfEntry(*record).low | 1 : 0;
}

size_t BytesOfReplaced(const Entry& record) {
  return kReplacedOverheadBytes + 2 * record.key.size() + record.value.size() +
         record.metadata.size();
}

}  // namespace

void ServedChanges::Restore(const std::vector<ServedUpdate>& saved) {
  if (saved.empty()) return;
  auto& fingerprints = saved_fingerprints_.emplace();
  for (const ServedUpdate& update : saved) {
    ApplyChanges(update);
    for (const ServedUpdate::Key& one : update.keys) {
      if (one.fingerprint == 0) {
        fingerprints.erase(one.key);
      } else {
        fingerprints[one.key] = one.fingerprint;
      }
    }
  }
}

void ServedChanges::ForEachDifference(const ServedState& next,
                                      absl::FunctionRef<void(std::string_view key)> visit) const {
  const MirrorSnapshot& after = next.shown();
  if (saved_fingerprints_.has_value()) {
    for (const auto& [key, fingerprint] : *saved_fingerprints_) {
      if (FingerprintOf(after.Find(key)) != fingerprint) visit(key);
    }
    return after.Scan("", [&](const EntryView& record) {
      if (!saved_fingerprints_->contains(std::string(record.key))) visit(record.key);
      return true;
    });
  }
  if (!state_.has_value()) {
    // Nothing is known of earlier states, but a client may have the cluster's records.
    if (next.info.hidden != nullptr) {
      for (const auto& [key, hidden] : *next.info.hidden) visit(key);
    }
    return next.defaults.value_or(MirrorSnapshot()).Scan("", [&](const EntryView& record) {
      if (next.info.hidden == nullptr || !next.info.hidden->contains(record.key)) visit(record.key);
      return true;
    });
  }
  const MirrorSnapshot& before = state_->shown();
  if (!state_->defaults.has_value() && !next.defaults.has_value()) {
    internal::VersionStore::Diff(
        before, after, SIZE_MAX,
        [&](std::string_view key, const EntryView*, const EntryView*) { visit(key); });
    return;
  }
  // The defaults are not a version of the mirror, so Diff does not apply.
  before.Scan("", [&](const EntryView& record) {
    if (FingerprintOf(after.Find(record.key)) != FingerprintOf(record)) visit(record.key);
    return true;
  });
  after.Scan("", [&](const EntryView& record) {
    if (!before.Find(record.key).has_value()) visit(record.key);
    return true;
  });
}

ServedUpdate ServedChanges::Compare(const ServedState& next, const Deletions& deletions) const {
  const Position now = PositionOf(next.info);
  const int64_t highest = reach_.highest;
  ServedUpdate update = {reach_};
  update.reach.origin = now.origin;
  update.reach.revision = now.revision;
  update.reach.highest = std::max(highest, now.revision);
  if (highest == 0) update.reach.known_from = now.revision;  // These are the first records.

  const auto is_deleted_by_event = [&](std::string_view key, int64_t revision) {
    return revision > highest && !next.shown().Find(key).has_value() && !next.IsLocal(key);
  };
  for (const auto& [key, revision] : deletions) {
    if (is_deleted_by_event(key, revision))
      update.keys.push_back({key, 0, KeyChange{ChangeKind::kEvent, revision - 1}});
  }
  // Nobody has a position beyond `highest` without having got this change first.
  const int64_t through = std::max(highest, now.revision - 1);
  ForEachDifference(next, [&](std::string_view key) {
    const auto deletion = deletions.find(key);
    if (deletion != deletions.end() && is_deleted_by_event(key, deletion->second)) return;
    const std::optional<EntryView> record = next.shown().Find(key);
    ServedUpdate::Key& one = update.keys.emplace_back(std::string(key), FingerprintOf(record));
    if (record.has_value() && next.IsWrittenAfter(*record, highest)) return;
    const bool is_local = next.IsLocal(key) || (state_.has_value() && state_->IsLocal(key));
    // Without an earlier state, a client may have read the served revision itself elsewhere.
    one.change = {is_local ? ChangeKind::kLocal : ChangeKind::kStore,
                  state_.has_value() || !is_local ? through : update.reach.highest};
  });
  return update;
}

std::optional<ServedUpdate> ServedChanges::ExtendBefore(int64_t revision,
                                                        const Deletions& deletions) const {
  if (!state_.has_value() || reach_.known_from != revision || reach_.others_from >= revision ||
      reach_.highest > reach_.revision) {
    return std::nullopt;
  }
  ServedUpdate update = {reach_};
  update.reach.known_from = revision - 1;
  for (const auto& [key, deleted_at] : deletions) {
    if (!state_->shown().Find(key).has_value() && !cursors_.contains(key))
      update.keys.push_back({key, 0, KeyChange{ChangeKind::kEvent, deleted_at - 1}});
  }
  return update;
}

void ServedChanges::Apply(const ServedUpdate& update, ServedState next, bool has_events) {
  if (state_.has_value()) KeepReplaced(update, has_events);
  ApplyChanges(update);
  state_ = std::move(next);
  saved_fingerprints_.reset();
}

void ServedChanges::ApplyChanges(const ServedUpdate& update) {
  if (update.reach.revision < reach_.revision || update.reach.origin != reach_.origin) {
    // The event buffer starts again, and will not have the deletions of the earlier history.
    for (auto& [cursor, listed] : list_) {
      if (listed.kind == ChangeKind::kEvent) listed.kind = ChangeKind::kStore;
    }
  }
  reach_ = update.reach;
  for (const ServedUpdate::Key& one : update.keys) {
    if (const auto earlier = Find(one.key); earlier != list_.end()) Erase(earlier);
    if (!one.change.has_value()) continue;
    const Cursor cursor = {one.change->through, next_number_++};
    const Listed& listed = list_[cursor] = {one.key, one.change->kind};
    cursors_[listed.key] = cursor;
    bytes_ += kListedOverheadBytes + listed.key.size();
  }
}

void ServedChanges::KeepReplaced(const ServedUpdate& update, bool has_events) {
  bool may_clear = true;
  for (const ServedUpdate::Key& one : update.keys) {
    if (const auto earlier = replaced_.extract(one.key))
      replaced_bytes_ -= BytesOfReplaced(earlier.mapped());
    // An event has its own prev_kv.
    if (has_events && (!one.change.has_value() || one.change->kind == ChangeKind::kEvent)) continue;
    const std::optional<EntryView> record = state_->shown().Find(one.key);
    if (!record.has_value()) continue;
    // The records of earlier updates make room for those of this one.
    if (std::exchange(may_clear, false) && replaced_bytes_ > kReplacedRecordsBytesMax / 2) {
      replaced_.clear();
      replaced_bytes_ = 0;
    }
    if (replaced_bytes_ < kReplacedRecordsBytesMax)
      replaced_bytes_ += BytesOfReplaced(replaced_[one.key] = record->ToEntry());
  }
}

bool ServedChanges::Trim() {
  while (bytes_ > bytes_max_) {
    const auto& [cursor, oldest] = *list_.begin();
    reach_.known_from = std::max(reach_.known_from, cursor.first + 1);
    if (oldest.kind != ChangeKind::kEvent) reach_.others_from = cursor.first + 1;
    Erase(list_.begin());
  }
  return reach_.others_from <= reach_.revision;
}

void ServedChanges::Erase(List::const_iterator change) {
  bytes_ -= kListedOverheadBytes + change->second.key.size();
  cursors_.erase(change->second.key);
  list_.erase(change);
}

ServedUpdate ServedChanges::Export() const {
  ServedUpdate all = {reach_};
  std::unordered_map<std::string_view, uint64_t> of_listed;
  const auto add = [&](std::string_view key, uint64_t fingerprint) {
    if (cursors_.contains(key)) {
      of_listed[key] = fingerprint;
    } else {
      all.keys.push_back({std::string(key), fingerprint});
    }
  };
  if (saved_fingerprints_.has_value()) {
    for (const auto& [key, fingerprint] : *saved_fingerprints_) add(key, fingerprint);
  } else if (state_.has_value()) {
    state_->shown().Scan("", [&](const EntryView& record) {
      add(record.key, FingerprintOf(record));
      return true;
    });
  }
  for (const auto& [cursor, listed] : list_)
    all.keys.push_back({listed.key, of_listed[listed.key], KeyChange{listed.kind, cursor.first}});
  return all;
}

ServedChanges::List::const_iterator ServedChanges::Find(std::string_view key) const {
  const auto found = cursors_.find(key);
  return found == cursors_.end() ? list_.end() : list_.find(found->second);
}

ServedChanges::Cursor ServedChanges::End() const { return {reach_.highest, next_number_}; }

const Entry* ServedChanges::Replaced(const std::string& key) const {
  const auto found = replaced_.find(key);
  return found == replaced_.end() ? nullptr : &found->second;
}

}  // namespace holdfast::agent
