// The changes that an operator has approved, for example with `holdfastctl accept`, and that a
// mirror (a client's in-memory copy of a prefix) does not serve yet (Changes K1). The mirror's
// guards, which reject mass deletions and sudden growth, compare the newest data with the served
// data plus these changes.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "holdfast/snapshot.h"

namespace holdfast::internal {

// The state of a key after its newest approved change.
struct ApprovedChange {
  uint64_t revision = 0;
  // The size as BytesOf returns it, or nullopt if the key was deleted.
  std::optional<size_t> bytes;
};
using ApprovedChanges = std::map<std::string, ApprovedChange, std::less<>>;

// Returns the size of the key, value and metadata, or nullopt if there is no entry.
inline std::optional<size_t> BytesOf(const std::optional<EntryView>& entry) {
  if (!entry.has_value()) return std::nullopt;
  return entry->key.size() + entry->value.size() + entry->metadata.size();
}

inline bool IsTemporary(const std::optional<EntryView>& entry) {
  return entry.has_value() && (entry->lease != 0 || entry->expires != 0);
}

// Returns the number of keys that `snapshot` has once `approved` is applied to it.
inline size_t CountKeysWith(const MirrorSnapshot& snapshot, const ApprovedChanges& approved) {
  size_t keys = snapshot.size();
  for (const auto& [key, change] : approved) {
    if (change.bytes.has_value()) ++keys;
    if (snapshot.Find(key).has_value()) --keys;
  }
  return keys;
}

}  // namespace holdfast::internal
