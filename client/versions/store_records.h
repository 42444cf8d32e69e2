// A view of the store's own records in one version of a mirror, a client's local copy of a key
// prefix. The store is the cluster, and a record is a key with its value, revisions and other
// fields. It leaves out the values of an override, which is an operator's file that replaces some
// values locally. The view is immutable, so any thread may read it.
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

// The store's record at each overridden key, or nullopt if the store has no such key.
using HiddenRecords = std::map<std::string, std::optional<Entry>, std::less<>>;

struct StoreRecords {
  // What the mirror's readers see, including the override's values.
  MirrorSnapshot shown = {};
  std::shared_ptr<const HiddenRecords> hidden = nullptr;  // Null if there is no override.

  // Returns nullopt if the store has no such key. The result points into `shown` or `hidden`.
  std::optional<EntryView> Find(std::string_view key) const;
  // Visits the records from the key `from` on, in key order, until `visit` returns false.
  void ScanFrom(std::string_view from, absl::FunctionRef<bool(const EntryView&)> visit) const;
  bool IsEmpty() const;
  // Returns the digest (checksum) of the store's records, computed as in
  // VersionStore::RecordsDigest.
  protocol::RecordDigest Digest() const;
  // Visits each key whose record differs in `newer`, a later version from the same VersionStore
  // (the container of one mirror's versions). The keys are not visited in order.
  void ForEachChangedKey(const StoreRecords& newer,
                         absl::FunctionRef<void(std::string_view key)> visit) const;
};

// The result points into `entry`.
EntryView ToView(const Entry& entry);
// Returns one record's contribution to StoreRecords::Digest.
protocol::RecordDigest DigestOfEntry(const EntryView& entry);

}  // namespace holdfast::internal
