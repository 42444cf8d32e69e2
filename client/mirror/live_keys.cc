#include "client/mirror/live_keys.h"

#include <algorithm>

#include "client/versions/version_store.h"

namespace holdfast::internal {
namespace {

bool NeedsParser(const LiveSlot& live, const protocol::RecordDigest& content) {
  return content != protocol::RecordDigest() && content != live.parsed.content &&
         content != live.kept.content;
}

LiveValues::State FollowRecord(LiveSlot& live, const StoreRecords& served) {
  const protocol::RecordDigest content = ContentOf(served.shown, live.key);
  const bool exists = content != protocol::RecordDigest();
  live.awaits_parser = NeedsParser(live, content);
  const bool is_parsed = exists && !live.awaits_parser;
  if (is_parsed && content != live.parsed.content) live.parsed = live.kept;
  if (served.hidden == nullptr || !served.hidden->contains(live.key)) {
    if (is_parsed) {
      live.kept = live.parsed;
      live.kept_source = Source::kMirror;
    } else if (!exists && live.own_default != nullptr) {
      live.kept = {.value = live.own_default};
      live.kept_source = Source::kDefault;
    }
  }
  return {is_parsed ? live.parsed.value : nullptr, live.kept.value, live.kept_source};
}

}  // namespace

const LiveValues::State* LiveValues::Of(const LiveSlot* slot) const {
  const auto at = std::lower_bound(
      states.begin(), states.end(), slot,
      [](const auto& state, const LiveSlot* one) { return std::less<>()(state.first, one); });
  return at != states.end() && at->first == slot ? &at->second : nullptr;
}

bool LiveKeys::ChangedIn(const MirrorSnapshot& records) const {
  return std::any_of(slots_.begin(), slots_.end(), [&records](const auto& live) {
    return NeedsParser(*live, ContentOf(records, live->key));
  });
}

std::vector<ParsedKey> LiveKeys::ToParse() {
  slots_to_parse_ = slots_.size();
  std::vector<ParsedKey> keys;
  for (size_t i = 0; i < slots_.size(); ++i) {
    keys.push_back({i, slots_[i]->key, slots_[i]->parse, slots_[i]->parsed.content});
  }
  return keys;
}

bool LiveKeys::Add(const std::shared_ptr<LiveSlot>& live, const MirrorSnapshot& served,
                   bool validating) {
  // Drops the slots that no user holds any more.
  if (!validating) std::erase_if(slots_, [](const auto& known) { return known.use_count() == 1; });
  live->awaits_parser = NeedsParser(*live, ContentOf(served, live->key));
  const bool stands_in = live->default_value != nullptr || live->kept_source != Source::kMirror;
  if (live->awaits_parser && !stands_in) return false;
  slots_.push_back(live);
  followed_.reset();
  return true;
}

void LiveKeys::StoreParsed(const std::vector<Verdict::Parsed>& parsed) {
  for (const Verdict::Parsed& one : parsed) slots_[one.id]->parsed = {one.content, one.value};
  if (!parsed.empty()) followed_.reset();
}

const std::shared_ptr<const LiveValues>& LiveKeys::Follow(const StoreRecords& served) {
  const protocol::RecordDigest digest = VersionStore::RecordsDigest(served.shown);
  if (slots_.empty() || std::exchange(followed_, digest) == digest) return values_;
  auto values = std::make_shared<LiveValues>();
  for (const auto& live : slots_)
    values->states.emplace_back(live.get(), FollowRecord(*live, served));
  std::sort(values->states.begin(), values->states.end(),
            [](const auto& a, const auto& b) { return std::less<>()(a.first, b.first); });
  return values_ = std::move(values);
}

}  // namespace holdfast::internal
