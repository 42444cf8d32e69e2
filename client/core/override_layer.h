// Applies an override to one mirror, which is a client's in-memory copy of a prefix. An override is
// an operator's file that replaces some values on this machine (docs/run/override.md).
//
// The mirror's newest version, the head, always holds the override's values instead of the store's.
// The Overlay keeps the store's values, and restores them when the file is removed. It writes to a
// VersionStore, the in-memory container of the mirror's versions, and is not thread-safe.
// Elsewhere, "the store" means the cluster. The policy's defaults are the values that the mirror
// serves when it has no usable data.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "client/disk/override_file.h"
#include "client/versions/version_store.h"
#include "holdfast/entry.h"
#include "holdfast/snapshot.h"

namespace holdfast::internal {

// An override that is in effect. It is immutable, and is published with the records that include
// it.
struct OverrideLayer {
  Override file;
  MirrorSnapshot defaults;  // The policy's defaults, with the file's values applied.
};

class Overlay {
 public:
  // Both arguments must outlive this object. `defaults` are the policy's defaults.
  Overlay(VersionStore* store, const std::vector<Entry>* defaults)
      : store_(store), defaults_(defaults) {}

  // These apply changes from the store. A change of an overridden key stays hidden.
  void Put(const EntryView& entry);
  void Delete(std::string_view key);
  // Replaces all of the store's records, and keeps the override's values.
  void Replace(RecordBatch records);

  // Replaces the previous override with `file`, or removes it if `file.present` is false. Returns
  // the new layer, or null after a removal. REQUIRES: `head` is the version that was built last,
  // and nothing has changed since.
  std::shared_ptr<const OverrideLayer> SetOverride(const Override& file,
                                                   const MirrorSnapshot& head);
  // Like SetOverride, for the uncommitted change of a staged rollout. It replaces any override, and
  // an empty `change` removes it. keys() is empty afterwards.
  void SetProposedChange(const Override& change, const MirrorSnapshot& head);
  // Returns the keys of the current and the previous override. Changes of these keys come from the
  // operator.
  const std::set<std::string, std::less<>>& keys() const { return keys_; }
  // Returns the store's current records at the overridden keys, or null if no override is in
  // effect.
  std::shared_ptr<const HiddenRecords> hidden();
  // Returns the policy's defaults, with the file's values applied.
  MirrorSnapshot DefaultsWith(const Override& file);

 private:
  VersionStore* const store_;
  const std::vector<Entry>* const defaults_;
  std::unique_ptr<VersionStore> defaults_store_;  // Null until it is needed.
  std::shared_ptr<const OverrideLayer> layer_;
  // The store's records at the overridden keys, with nullopt where the store has no such key.
  HiddenRecords hidden_;
  std::shared_ptr<const HiddenRecords> hidden_copy_;  // Null after each change of hidden_.
  std::set<std::string, std::less<>> keys_;
};

// Merges two overrides. Where both have a key, `upper` wins.
Override Combine(const Override& lower, const Override& upper);

}  // namespace holdfast::internal
