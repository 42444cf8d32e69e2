// The store's own records in a version, without the values of an operator's override.
// Threads: immutable.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "holdfast/entry.h"
#include "holdfast/snapshot.h"
#include "protocol/record_digest.h"

namespace holdfast::internal {

// What the store has at each key that an override names; nullopt: it has no such key.
using HiddenRecords = std::map<std::string, std::optional<Entry>, std::less<>>;

struct StoreRecords {
  MirrorSnapshot shown = {};
  std::shared_ptr<const HiddenRecords> hidden = nullptr;  // Null: there is no override.

  std::optional<EntryView> Find(std::string_view key) const;
  // In key order, until `visit` returns false.
  void ScanFrom(std::string_view from, absl::FunctionRef<bool(const EntryView&)> visit) const;
  bool IsEmpty() const;
  // As VersionStore::RecordsDigest.
  protocol::RecordDigest Digest() const;
  // Visits each key whose record differs in `newer`, a later version of the same chain.
  void ForEachChangedKey(const StoreRecords& newer,
                         absl::FunctionRef<void(std::string_view key)> visit) const;
};

EntryView ToView(const Entry& entry);
protocol::RecordDigest DigestOfEntry(const EntryView& entry);

}  // namespace holdfast::internal
