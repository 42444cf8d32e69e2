#include "server/changes/changed_keys.h"

#include <algorithm>
#include <string>
#include <vector>

namespace holdfast::server {
namespace {

using storage::EventView;

KeyState Copy(const std::optional<storage::KeyValueView>& kv) {
  if (!kv.has_value()) return std::nullopt;
  return storage::KeyValue{.key = {},
                           .value = std::string(kv->value),
                           .mod_revision = kv->mod_revision,
                           .lease = kv->lease};
}

// The keys of the events in (older, newer], sorted. nullopt: too many events to look at.
std::optional<std::vector<std::string>> KeysByHistory(Search* search, const KeyScope& scope,
                                                      int64_t older, int64_t newer,
                                                      std::string_view start_key) {
  const SearchLimits& limits = search->limits();
  if (static_cast<size_t>(newer - older) > limits.events) return std::nullopt;
  std::vector<std::string> keys;
  size_t events = 0;
  size_t bytes = 0;
  const auto within_limits = [&] { return events <= limits.events && bytes <= limits.bytes; };
  const auto of_none = [](std::string_view /*key*/) { return false; };
  search->Keep(search->view().ScanHistory(older + 1, of_none, [&](const EventView& event) {
    if (event.revision > newer) return false;
    ++events;
    bytes += BytesOf(event);
    if (event.kv.key >= start_key && scope.Contains(event.kv.key)) keys.emplace_back(event.kv.key);
    return within_limits() && search->Step();
  }));
  if (!within_limits()) return std::nullopt;
  std::sort(keys.begin(), keys.end());
  keys.erase(std::unique(keys.begin(), keys.end()), keys.end());
  return keys;
}

ChangedKey ReadStates(Search* search, std::string_view key, int64_t older, int64_t newer) {
  ChangedKey states = {.key = key};
  search->Keep(search->view().ScanKeyHistory(key, older, [&](const EventView& event) {
    if (states.last_revision == 0) {
      states.last_revision = event.revision;
      if (!event.is_delete) states.now = Copy(event.kv);
      if (event.revision <= newer) states.newer = states.now;
    }
    // Copied only if it may be the last word: the key did not exist, or this is old enough.
    const int64_t before = event.previous.has_value() ? event.previous->mod_revision : 0;
    if (event.revision > newer && before <= newer) states.newer = Copy(event.previous);
    if (before <= older) states.older = Copy(event.previous);
    return search->Step();
  }));
  return states;
}

}  // namespace

bool SameContent(const KeyState& a, const KeyState& b) {
  if (!a.has_value() || !b.has_value()) return a.has_value() == b.has_value();
  return a->lease == b->lease && a->value == b->value;
}

absl::Status ForEachChangedKey(Search* search, const KeyScope& scope, int64_t older, int64_t newer,
                               std::string_view start_key,
                               absl::FunctionRef<bool(const ChangedKey&)> visit) {
  const auto look_at = [&](std::string_view key) {
    if (!scope.Contains(key)) return true;
    const ChangedKey states = ReadStates(search, key, older, newer);
    return search->status().ok() && (SameContent(states.older, states.newer) || visit(states));
  };
  if (scope.one_key()) {
    if (scope.prefix() >= start_key) look_at(scope.prefix());
  } else if (const auto keys = KeysByHistory(search, scope, older, newer, start_key)) {
    for (const std::string& key : *keys) {
      if (!look_at(key)) break;
    }
  } else {
    storage::KeySpan span = scope.span();
    span.begin = std::max(span.begin, start_key);
    search->Keep(search->view().ScanChanged(
        span, older, [&](std::string_view key, int64_t /*revision*/) { return look_at(key); }));
  }
  return search->status();
}

}  // namespace holdfast::server
