// The changes that somebody has looked at and a mirror does not serve yet (Changes K1). Guards
// judge the head against what is served with these laid over it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "holdfast/snapshot.h"

namespace holdfast::internal {

// What a key held after the newest of its changes that is excused.
struct ExcusedChange {
  uint64_t revision = 0;
  std::optional<size_t> bytes;  // of key and value; nullopt: it was deleted
};
using Excused = std::map<std::string, ExcusedChange, std::less<>>;

// As a Validator; `before` is to be taken with `excused` laid over it.
using Guard = std::function<absl::Status(const MirrorSnapshot& before, const MirrorSnapshot& after,
                                         const Excused& excused)>;

// Of key, value and metadata; nullopt: there is no such key.
inline std::optional<size_t> BytesOf(const std::optional<EntryView>& entry) {
  if (!entry.has_value()) return std::nullopt;
  return entry->key.size() + entry->value.size() + entry->metadata.size();
}

// How many keys `set` has with `excused` laid over it.
inline size_t KeysWith(const MirrorSnapshot& set, const Excused& excused) {
  size_t keys = set.size();
  for (const auto& [key, change] : excused) {
    if (change.bytes.has_value()) ++keys;
    if (set.Find(key).has_value()) --keys;
  }
  return keys;
}

}  // namespace holdfast::internal
