#include "client/core/override_ends.h"

#include <algorithm>
#include <utility>

namespace holdfast::internal {

OverrideEnds::Key OverrideEnds::StartOf(const std::string& name, std::optional<std::string> value,
                                        const Version& head) {
  Key key;
  key.value = std::move(value);
  key.since.revision = head.revision;
  key.since.store = head.store;
  key.since.forks = head.forks;
  key.existed = head.store_records().Find(name).has_value();
  return key;
}

void OverrideEnds::End(Key& key, uint64_t revision) {
  key.ended_at = revision;
  news_at_ = std::max(news_at_, revision);
}

void OverrideEnds::Follow(const Override& file, const Version& head) {
  auto earlier = std::exchange(keys_, {});
  const auto follow = [&](const std::string& name, std::optional<std::string> value) {
    const auto known = earlier.find(name);
    const bool is_known = known != earlier.end() && known->second.value == value;
    Key& key = keys_[name];
    key = is_known ? std::move(known->second) : StartOf(name, std::move(value), head);
    End(key, key.ended_at);  // The new file still has the key, so it has to be removed again.
  };
  for (const Entry& entry : file.put) follow(entry.key, entry.value);
  for (const std::string& name : file.deleted) follow(name, std::nullopt);
}

void OverrideEnds::OnEvent(const mvccpb::Event& event, const Version& head) {
  const auto found = keys_.find(event.kv().key());
  if (found == keys_.end()) return;
  Key& key = found->second;
  const bool is_same = event.type() == mvccpb::Event::DELETE ? !key.value.has_value()
                                                             : key.value == event.kv().value();
  if (is_same && key.has_caught_up && key.ended_at == 0 && key.since.SameHistory(head))
    End(key, static_cast<uint64_t>(event.kv().mod_revision()));
}

void OverrideEnds::OnFresh(const Version& head) {
  const StoreRecords store = head.store_records();
  for (auto& [name, key] : keys_) {
    const bool is_same_history = key.since.SameHistory(head);
    if (key.ended_at != 0 && is_same_history) continue;
    const std::optional<EntryView> record = store.Find(name);
    // A restore keeps the revisions of its records, and a key that it lacks was not deleted.
    const bool has_ended =
        key.since.revision != 0 &&
        (record.has_value()
             ? record->mod_revision > key.since.revision && key.value == record->value
             : key.existed && is_same_history && !key.value.has_value());
    key = StartOf(name, std::move(key.value), head);
    key.has_caught_up = true;
    if (has_ended) End(key, head.revision);
  }
}

Override OverrideEnds::EndedIn(const Version& served) const {
  Override ended;
  for (const auto& [name, key] : keys_) {
    if (key.ended_at == 0 || key.ended_at > served.revision || !key.since.SameHistory(served))
      continue;
    ended.present = true;
    key.value.has_value() ? ended.put.push_back({.key = name, .value = *key.value})
                          : ended.deleted.push_back(name);
  }
  return ended;
}

bool OverrideEnds::TakeNews(const Version& served) {
  if (news_at_ == 0 || news_at_ > served.revision) return false;
  news_at_ = 0;
  return true;
}

}  // namespace holdfast::internal
