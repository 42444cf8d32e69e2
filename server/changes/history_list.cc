#include "server/changes/history_list.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "server/apply/staging_keys.h"
#include "server/changes/revision_lookup.h"

namespace holdfast::server {
namespace {

using storage::EventView;

// Receives events in any order, and keeps those of the newest `limit` revisions.
class NewestRevisions {
 public:
  NewestRevisions(size_t limit, size_t keys) : limit_(limit), keys_(keys) {}

  size_t limit() const { return limit_; }
  // Events up to this revision no longer change the list.
  int64_t floor() const { return dropped_up_to_; }
  // Drops this revision and all older ones. REQUIRES: the revision has an event, and there are
  // `limit` newer revisions.
  void DropUpTo(int64_t revision) {
    dropped_up_to_ = std::max(dropped_up_to_, revision);
    while (!revisions_.empty() && revisions_.begin()->first <= revision) {
      Forget(revisions_.begin()->first);
    }
  }

  void Add(const EventView& event) {
    if (event.revision <= dropped_up_to_) return;
    Entry& entry = revisions_[event.revision];
    ++entry.count;
    AddKey(event, &entry);
    if (revisions_.size() > limit_) DropUpTo(revisions_.begin()->first);
  }

  void Forget(int64_t revision) {
    const auto entry = revisions_.extract(revision);
    if (entry.empty()) return;
    for (const auto& [key, change] : entry.mapped().keys) key_bytes_ -= key.size();
  }

  void Fill(v1::HistoryResponse* response) const {
    response->set_more(dropped_up_to_ != 0);
    for (auto it = revisions_.rbegin(); it != revisions_.rend(); ++it) {
      v1::Revision* const revision = response->add_revisions();
      revision->set_revision(it->first);
      revision->set_count(it->second.count);
      for (const auto& [key, change] : it->second.keys) {
        v1::Revision::Key* const named = revision->add_keys();
        *named = change;
        named->set_key(key);
      }
    }
  }

 private:
  struct Entry {
    int64_t count = 0;
    std::map<std::string, v1::Revision::Key, std::less<>> keys;  // The first `keys_` keys.
  };

  void AddKey(const EventView& event, Entry* entry) {
    const std::string_view key = event.kv.key;
    auto& keys = entry->keys;
    if (keys.size() == keys_ && key >= keys.rbegin()->first) return;
    if (key_bytes_ + key.size() > kHistoryKeyBytesMax) return;
    const auto [it, is_new] = keys.try_emplace(std::string(key));
    if (!is_new) return;
    key_bytes_ += key.size();
    const storage::KeyValueView before = event.previous.value_or(storage::KeyValueView());
    v1::Revision::Key& change = it->second;
    change.set_deleted(event.is_delete);
    change.set_existed(event.previous.has_value());
    change.set_size(std::ssize(event.kv.value));
    change.set_size_before(std::ssize(before.value));
    change.set_leased(event.kv.lease != 0 || before.lease != 0);
    if (keys.size() <= keys_) return;
    key_bytes_ -= keys.rbegin()->first.size();
    keys.erase(std::prev(keys.end()));
  }

  const size_t limit_;
  const size_t keys_;
  std::map<int64_t, Entry> revisions_;
  int64_t dropped_up_to_ = 0;
  size_t key_bytes_ = 0;
};

// Returns the revision below which the search has to continue by keys, or 0 if it is complete.
int64_t CollectFromHistory(HistorySearch* search, const KeyScope& scope, int64_t before,
                           NewestRevisions* newest) {
  WastedReads wasted(search->limits());
  int64_t rest = 0;
  const auto in_scope = [&scope](std::string_view key) { return scope.Contains(key); };
  search->UpdateStatus(
      search->view().ScanHistoryBack(before, in_scope, [&](const EventView& event) {
        if (scope.Contains(event.kv.key)) {
          newest->Add(event);
          return newest->floor() == 0 && search->Step();
        }
        if (!wasted.Add(event)) return search->Step();
        newest->Forget(event.revision);  // Only some of its events were seen.
        rest = event.revision + 1;
        return false;
      }));
  return rest;
}

void CollectFromKeys(HistorySearch* search, const KeyScope& scope, int64_t before,
                     NewestRevisions* newest) {
  const storage::MvccStore::View& view = search->view();
  const auto add = [&](const EventView& event) {
    if (event.revision < before) newest->Add(event);
    return event.revision > newest->floor() && search->Step();
  };
  // Keys are queued by the revision of their last event, because newer revisions displace most of
  // them before they have to be looked up.
  std::map<int64_t, std::vector<std::string>> waiting;
  size_t revisions = 0;  // The number of queued revisions below `before`.
  size_t kept_bytes = 0;
  const auto look_up_all = [&] {
    for (auto it = waiting.rbegin(); it != waiting.rend(); ++it) {
      for (const std::string& key : it->second) {
        if (search->status().ok())
          search->UpdateStatus(view.ScanKeyHistory(key, newest->floor(), add));
      }
    }
    waiting.clear();
    revisions = kept_bytes = 0;
  };
  search->UpdateStatus(view.ScanChanged(scope.span(), 0, [&](std::string_view key, int64_t last) {
    if (last <= newest->floor() || !scope.Contains(key)) return search->Step();
    std::vector<std::string>& keys = waiting[last];
    if (keys.empty() && last < before) ++revisions;
    keys.emplace_back(key);
    kept_bytes += key.size() + kKeptKeyOverhead;
    if (revisions > newest->limit()) {
      const auto oldest = waiting.extract(waiting.begin());
      newest->DropUpTo(oldest.key());
      for (const std::string& dropped : oldest.mapped())
        kept_bytes -= dropped.size() + kKeptKeyOverhead;
      --revisions;
    }
    if (kept_bytes > search->limits().kept_bytes) look_up_all();
    return search->Step();
  }));
  look_up_all();
}

// Accepting, abandoning a rollback and setting a rule write no key under the prefix, so they are
// listed as changes to their marker keys.
void CollectMarkers(HistorySearch* search, const KeyScope& scope, int64_t before,
                    NewestRevisions* newest) {
  const storage::MvccStore::View& view = search->view();
  const auto collect = [&](const std::string& marker_prefix, command::v1::Note::Kind kind) {
    const auto add = [&](const EventView& event) {
      // An accept that evicts an old marker belongs to another prefix.
      if (event.revision < before && !(event.is_delete && kind == command::v1::Note::ACCEPT) &&
          (event.is_delete || kind != command::v1::Note::ABANDON)) {
        const auto note = RevisionMetadataAt(view, event.revision);
        if (!search->UpdateStatus(note.status())) return false;
        if (note->has_value() && (*note)->kind() == kind) newest->Add(event);
      }
      return event.revision > newest->floor() && search->Step();
    };
    search->UpdateStatus(view.ScanChanged(KeyScope(marker_prefix, false).span(), newest->floor(),
                                          [&](std::string_view key, int64_t /*revision*/) {
                                            return search->UpdateStatus(
                                                view.ScanKeyHistory(key, newest->floor(), add));
                                          }));
  };
  collect(AcceptedKey(scope.prefix()), command::v1::Note::ACCEPT);
  collect(RollbackMarkerKey(scope.prefix()), command::v1::Note::ABANDON);
  collect(RuleKey(scope.prefix()), command::v1::Note::RULE);
}

absl::Status CheckNumber(std::string_view name, int64_t number, int64_t max) {
  if (number >= 0 && number <= max) return absl::OkStatus();
  return absl::InvalidArgumentError(
      fmt::format("holdfast: {} is {}: use a number from 0 to {}", name, number, max));
}

}  // namespace

absl::Status ListHistory(HistorySearch* search, const v1::HistoryRequest& request,
                         v1::HistoryResponse* response) {
  absl::Status valid = CheckNumber("limit", request.limit(), kHistoryLimitMax);
  valid.Update(CheckNumber("keys", request.keys(), kHistoryKeysMax));
  valid.Update(CheckNumber("before", request.before(), INT64_MAX));
  if (!valid.ok()) return valid;
  const KeyScope scope(request.prefix(), request.one_key());
  NewestRevisions newest(request.limit() != 0 ? request.limit() : kHistoryDefaultLimit,
                         request.keys() != 0 ? request.keys() : kHistoryDefaultKeys);
  int64_t before = search->state().revision + 1;
  if (request.before() != 0) before = std::min(before, request.before());
  const int64_t rest =
      scope.one_key() ? before : CollectFromHistory(search, scope, before, &newest);
  if (rest != 0) CollectFromKeys(search, scope, rest, &newest);
  if (!scope.one_key()) CollectMarkers(search, scope, before, &newest);
  if (!search->status().ok()) return search->status();

  newest.Fill(response);
  response->set_compact_revision(search->state().compact_revision);
  for (v1::Revision& revision : *response->mutable_revisions()) {
    auto note = RevisionMetadataAt(search->view(), revision.revision());
    if (!note.ok()) return note.status();
    if (note->has_value()) revision.mutable_note()->Swap(&**note);
  }
  return absl::OkStatus();
}

}  // namespace holdfast::server
