// Finds the keys that differ between two revisions, with their contents at both. Diff, rollback and
// undo are built on this (Changes H3).
//
// A HistorySearch holds a view of the store and the limits of the work, and only one thread at a
// time may use it.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "server/changes/search.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// A key's record at some revision, or nullopt if the key does not exist then. The `key` field is
// left empty.
using KeyState = std::optional<storage::KeyValue>;

// Compares the value, lease, expiry and metadata, and ignores revisions.
bool SameContent(const KeyState& a, const KeyState& b);

// A key's state at the two compared revisions, and at the view's newest revision (`now`).
struct ChangedKey {
  std::string_view key;
  KeyState older = {};
  KeyState newer = {};
  KeyState now = {};
  int64_t last_revision = 0;  // The revision of the key's newest event, which may be a delete.
};

// Visits the keys in `scope` that differ between the revisions `older` and `newer`, in key order
// from `start_key` on, until `visit` returns false. It keeps one key's values in memory at a time,
// and up to SearchLimits::kept_bytes of keys. Returns a disk error, or Cancelled if the search was
// cancelled.
// REQUIRES: both revisions are readable, and older <= newer.
absl::Status ForEachChangedKey(HistorySearch* search, const KeyScope& scope, int64_t older,
                               int64_t newer, std::string_view start_key,
                               absl::FunctionRef<bool(const ChangedKey&)> visit);

}  // namespace holdfast::server
