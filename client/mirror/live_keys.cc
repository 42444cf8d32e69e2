#include "client/mirror/live_keys.h"

#include "client/versions/version_store.h"

namespace holdfast::internal {

bool LiveKeys::ChangedIn(const MirrorSnapshot& records) const {
  return std::any_of(slots_.begin(), slots_.end(), [&records](const auto& live) {
    const protocol::RecordDigest content = ContentOf(records, live->key);
    return content != protocol::RecordDigest() && content != live->content;
  });
}

std::vector<ParsedKey> LiveKeys::ToParse() {
  slots_to_parse_ = slots_.size();
  std::vector<ParsedKey> keys;
  for (size_t i = 0; i < slots_.size(); ++i) {
    keys.push_back({i, slots_[i]->key, slots_[i]->parse, slots_[i]->content});
  }
  return keys;
}

bool LiveKeys::Add(const std::shared_ptr<LiveSlot>& live, const MirrorSnapshot& served,
                   bool validating) {
  // Drops the slots that no user holds any more.
  if (!validating) std::erase_if(slots_, [](const auto& known) { return known.use_count() == 1; });
  live->is_from_store = ContentOf(served, live->key) == live->content;
  const bool stands_in = live->default_value != nullptr || live->stand_in != nullptr;
  if (!live->is_from_store && !stands_in && served.Find(live->key)) return false;
  slots_.push_back(live);
  RebuildValues(served);
  return true;
}

std::vector<std::shared_ptr<LiveSlot>> LiveKeys::StoreParsed(
    const std::vector<Verdict::Parsed>& parsed, const MirrorSnapshot& served) {
  std::vector<std::shared_ptr<LiveSlot>> changed;
  for (const Verdict::Parsed& one : parsed) {
    const std::shared_ptr<LiveSlot>& live = changed.emplace_back(slots_[one.id]);
    live->content = one.content;
    live->latest = one.value;
    live->is_from_store = true;
    live->value.Store(one.value);
  }
  if (!parsed.empty() || !all_from_store_) RebuildValues(served);
  return changed;
}

std::vector<std::shared_ptr<LiveSlot>> LiveKeys::UseDefaults(const MirrorSnapshot& served) {
  std::vector<Verdict::Parsed> defaults;
  for (size_t i = 0; i < slots_.size(); ++i) {
    const LiveSlot& live = *slots_[i];
    if (live.default_value == nullptr || ContentOf(served, live.key) == live.content) continue;
    defaults.push_back({i, protocol::RecordDigest(), live.default_value});
  }
  return StoreParsed(defaults, served);
}

void LiveKeys::RememberBeforeTrial(absl::FunctionRef<bool(std::string_view key)> is_named) {
  for (const auto& live : slots_) {
    live->content_before_trial = live->content;
    live->before_trial = is_named(live->key) ? live->latest : nullptr;
  }
}

std::vector<Verdict::Parsed> LiveKeys::TakeValuesBeforeTrial(const MirrorSnapshot& served) {
  std::vector<Verdict::Parsed> remembered;
  for (size_t i = 0; i < slots_.size(); ++i) {
    LiveSlot& live = *slots_[i];
    const AnyValue value = std::exchange(live.before_trial, nullptr);
    const protocol::RecordDigest content = ContentOf(served, live.key);
    if (value == nullptr || value == live.latest) continue;
    if (content == live.content_before_trial || content == protocol::RecordDigest()) {
      remembered.push_back({i, live.content_before_trial, value});
    }
  }
  return remembered;
}

void LiveKeys::RebuildValues(const MirrorSnapshot& served) {
  auto shown = std::make_shared<LiveValues>();
  all_from_store_ = true;
  for (const auto& live : slots_) {
    live->is_from_store = live->is_from_store || ContentOf(served, live->key) == live->content;
    all_from_store_ = all_from_store_ && live->is_from_store;
    if (live->is_from_store) shown->values.emplace_back(live.get(), live->latest);
  }
  std::sort(shown->values.begin(), shown->values.end(),
            [](const auto& a, const auto& b) { return std::less<>()(a.first, b.first); });
  values_ = std::move(shown);
}

}  // namespace holdfast::internal
