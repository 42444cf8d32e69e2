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
                           .lease = kv->lease,
                           .expires = kv->expires,
                           .metadata = std::string(kv->metadata)};
}

// Scans some more of the prefix's keys, and advances `*from` past them. Returns false if there are
// no more.
bool HasMoreKeys(HistorySearch* search, const KeyScope& scope, std::string* from) {
  // Fewer keys than events are scanned in each round, because this work is wasted if the history
  // scan finishes first.
  constexpr size_t kEventsPerKey = 4;
  size_t left = search->limits().events / kEventsPerKey + 1;
  const std::string begin = *from;
  storage::KeySpan span = scope.span();
  span.begin = begin;
  search->UpdateStatus(
      search->view().ScanChanged(span, 0, [&](std::string_view key, int64_t /*last*/) {
        if (--left == 0) from->assign(key).push_back('\0');
        return left > 0;
      }));
  return left == 0;
}

// Returns the sorted keys of the events in (older, newer]. Returns nullopt if it is cheaper to scan
// the prefix's keys, or if there are too many keys to keep in memory.
std::optional<std::vector<std::string>> KeysByHistory(HistorySearch* search, const KeyScope& scope,
                                                      int64_t older, int64_t newer) {
  std::vector<std::string> keys;
  size_t kept_bytes = 0;
  WastedReads wasted(search->limits());
  std::string counted_to = scope.prefix();
  bool worth_it = true;
  const auto of_none = [](std::string_view /*key*/) { return false; };
  search->UpdateStatus(search->view().ScanHistory(older + 1, of_none, [&](const EventView& event) {
    if (event.revision > newer) return false;
    if (scope.Contains(event.kv.key)) {
      keys.emplace_back(event.kv.key);
      kept_bytes += event.kv.key.size() + kKeptKeyOverhead;
      worth_it = kept_bytes <= search->limits().kept_bytes;
    } else if (wasted.Add(event)) {
      worth_it = HasMoreKeys(search, scope, &counted_to);
    }
    return worth_it && search->Step();
  }));
  if (!worth_it) return std::nullopt;
  std::sort(keys.begin(), keys.end());
  keys.erase(std::unique(keys.begin(), keys.end()), keys.end());
  return keys;
}

ChangedKey ReadStates(HistorySearch* search, std::string_view key, int64_t older, int64_t newer) {
  ChangedKey states = {.key = key};
  search->UpdateStatus(search->view().ScanKeyHistory(key, older, [&](const EventView& event) {
    if (states.last_revision == 0) {
      states.last_revision = event.revision;
      if (!event.is_delete) states.now = Copy(event.kv);
      if (event.revision <= newer) states.newer = states.now;
    }
    // The previous version is copied only if it can be the final result: the key did not exist, or
    // the version is old enough.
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
  return a->lease == b->lease && a->expires == b->expires && a->metadata == b->metadata &&
         a->value == b->value;
}

absl::Status ForEachChangedKey(HistorySearch* search, const KeyScope& scope, int64_t older,
                               int64_t newer, std::string_view start_key,
                               absl::FunctionRef<bool(const ChangedKey&)> visit) {
  const auto visit_key = [&](std::string_view key) {
    if (!scope.Contains(key)) return true;
    const ChangedKey states = ReadStates(search, key, older, newer);
    return search->status().ok() && (SameContent(states.older, states.newer) || visit(states));
  };
  // A call that continues another scans the keys, so that all of them together take linear time.
  if (scope.one_key()) {
    if (scope.prefix() >= start_key) visit_key(scope.prefix());
  } else if (const auto keys =
                 start_key.empty() ? KeysByHistory(search, scope, older, newer) : std::nullopt) {
    for (const std::string& key : *keys) {
      if (!visit_key(key)) break;
    }
  } else {
    storage::KeySpan span = scope.span();
    span.begin = std::max(span.begin, start_key);
    search->UpdateStatus(search->view().ScanChanged(
        span, older, [&](std::string_view key, int64_t /*revision*/) { return visit_key(key); }));
  }
  return search->status();
}

}  // namespace holdfast::server
