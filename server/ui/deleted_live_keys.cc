#include "server/ui/deleted_live_keys.h"

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "server/apply/state_machine.h"
#include "server/ui/write_status.h"
#include "storage/key_span.h"

namespace holdfast::server {
namespace {

using LiveKeysByName = std::map<std::string, v1::WriteStatus::LiveKey>;

constexpr int kListedLiveKeysMax = 100;
// Each key that is examined costs up to two reads of the store.
constexpr size_t kExaminedLiveKeysMax = 1000;

bool IsInDeletedRange(const v1::WriteQuery& query, const std::string& key) {
  return std::ranges::any_of(query.ranges(), [&key](const v1::WriteQuery::Range& range) {
    if (!range.deletes() || range.range_end().empty()) return range.deletes() && key == range.key();
    return key >= range.key() &&
           (range.range_end() == storage::KeySpan::kZero || key < range.range_end());
  });
}

// The example of a key is a service that needs it, if there is one.
void JoinLiveKey(const v1::WriteStatus::LiveKey& one, LiveKeysByName& keys) {
  const auto [known, is_new] = keys.try_emplace(one.key(), one);
  if (!is_new && one.is_needed() && !known->second.is_needed()) known->second = one;
}

bool KeyExistsAt(const storage::MvccStore::View& view, int64_t revision, const std::string& key) {
  bool exists = false;
  const auto look_at_first = [&](const storage::KeyValueView& record) {
    exists = record.key == key;
    return false;
  };
  return view.ScanRecordsAt(revision, key, look_at_first).ok() && exists;
}

// A key that has a default need not exist, and a range may also cover keys that were put. This
// member may not have applied the write yet.
bool WasDeletedAt(const storage::MvccStore::View& view, int64_t revision, const std::string& key) {
  const int64_t applied = view.applied().revision;
  if (applied < revision) return KeyExistsAt(view, applied, key);
  return revision > 1 && KeyExistsAt(view, revision - 1, key) && !KeyExistsAt(view, revision, key);
}

}  // namespace

void AddLocalLiveKeys(const MemberContext& member, ClientTable& clients,
                      const v1::WriteQuery& query, v1::WriteStatus* status) {
  if (query.deleted_keys() == 0) return;
  LiveKeysByName keys;
  clients.VisitConnected([&](const v1::ReportRequest& client, const v1::PrefixReport& mirror,
                             const std::string& peer, absl::Duration /*heard_ago*/) {
    for (const v1::PrefixReport::LiveKey& live : mirror.live_keys()) {
      if (keys.size() >= kExaminedLiveKeysMax || !IsInDeletedRange(query, live.key())) continue;
      v1::WriteStatus::LiveKey one;
      one.set_key(live.key());
      one.set_is_needed(live.is_needed());
      one.set_example(DescribeClient(client, peer));
      JoinLiveKey(one, keys);
    }
  });
  if (keys.empty()) return;
  const std::shared_ptr<storage::MvccStore> store = member.machine->store();
  const auto view = store->NewView();
  for (auto& [key, one] : keys) {
    if (status->live_keys_size() == kListedLiveKeysMax) return;
    if (WasDeletedAt(*view, static_cast<int64_t>(query.revision()), key))
      *status->add_live_keys() = std::move(one);
  }
}

void MergeLiveKeys(const CallerPermissions& caller, v1::WriteStatus* status) {
  LiveKeysByName keys;
  for (const v1::WriteStatus::LiveKey& one : status->live_keys()) JoinLiveKey(one, keys);
  status->clear_live_keys();
  for (auto& [key, one] : keys) {
    if (status->live_keys_size() == kListedLiveKeysMax) return;
    // A caller who may only write learns no names of keys, and not whether a key exists.
    if (!caller.CheckKeys(AccessMode::kRead, storage::KeySpan::Of(key, "")).ok()) continue;
    if (!caller.CheckRoot().ok()) one.clear_example();
    *status->add_live_keys() = std::move(one);
  }
}

}  // namespace holdfast::server
