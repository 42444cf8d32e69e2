// An operator's file in one mirror (docs/internals/disk-cache.md, "The operator's override").
//
// The head always holds the operator's values in the place of the store's own, which wait in the
// Overlay until the file goes. Threads: those of the VersionStore that it writes to.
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

// While a file is in force. Immutable; published with the records that it is part of.
struct OperatorsLayer {
  Override file;
  MirrorSnapshot defaults;  // the policy's, with the file's values in their place
};

class Overlay {
 public:
  // Both outlive it. `defaults`: the policy's.
  Overlay(VersionStore* store, const std::vector<Entry>* defaults)
      : store_(store), defaults_(defaults) {}

  // What the store sends.
  void Put(const EntryView& entry);
  void Delete(std::string_view key);
  void Clear();

  // This file takes the place of the one before; not present: none does. REQUIRES: `head` was built
  // last, and nothing has changed since.
  std::shared_ptr<const OperatorsLayer> Lay(const Override& file, const MirrorSnapshot& head);
  // The same for the change of a rollout, whose keys are not an operator's.
  void LayProposed(const Override& change, const MirrorSnapshot& head);
  // Keys of this file and of the one before: its changes are the operator's own.
  const std::set<std::string, std::less<>>& keys() const { return keys_; }
  // As of now; null: no file is in force.
  std::shared_ptr<const HiddenRecords> hidden();
  // The policy's, with the file's values in their place.
  MirrorSnapshot DefaultsUnder(const Override& file);

 private:
  VersionStore* const store_;
  const std::vector<Entry>* const defaults_;
  std::unique_ptr<VersionStore> defaults_store_;  // null: not needed yet
  std::shared_ptr<const OperatorsLayer> layer_;
  // The store's own in the place of which the head has the operator's values; nullopt: none.
  HiddenRecords hidden_;
  std::shared_ptr<const HiddenRecords> hidden_copy_;  // Null after each change of hidden_.
  std::set<std::string, std::less<>> keys_;
};

// Both files as one. Where both name a key, `upper` counts.
Override Combine(const Override& lower, const Override& upper);

}  // namespace holdfast::internal
