// The keys that differ between two revisions, with what they held: the engine of diff, rollback and
// undo (Changes H3).
//
// Threads: one at a time.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "server/changes/search.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// Without its key. nullopt: there is no such key.
using KeyState = std::optional<storage::KeyValue>;

// Value, lease and attributes; revisions do not count.
bool SameContent(const KeyState& a, const KeyState& b);

struct ChangedKey {
  std::string_view key;
  KeyState older = {};
  KeyState newer = {};
  KeyState now = {};
  int64_t last_revision = 0;  // of its newest event, which may be a delete
};

// In key order, from `start_key` on, until `visit` returns false. Holds one key's values at a time,
// and SearchLimits::kept_bytes of keys. REQUIRES: both revisions can be read, and older <= newer.
// `few`: `visit` wants only the next few, so reading the history since `older` would not pay.
absl::Status ForEachChangedKey(Search* search, const KeyScope& scope, int64_t older, int64_t newer,
                               std::string_view start_key,
                               absl::FunctionRef<bool(const ChangedKey&)> visit, bool few = false);

}  // namespace holdfast::server
