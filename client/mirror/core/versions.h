// The two versions of a mirror's records: the head, which has everything that the store has sent,
// and the served one. This class builds them. Whether the head may be served is decided elsewhere.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "client/disk/last_good.h"
#include "client/mirror/operators_layer.h"
#include "client/mirror/version.h"
#include "client/versions/version_store.h"
#include "etcd/rpc.pb.h"
#include "holdfast/client.pb.h"

namespace holdfast::internal {

class Versions {
 public:
  // Both arguments outlive it. It builds versions in `store`, but never publishes one.
  Versions(VersionStore* store, const std::vector<Entry>* defaults);

  const Version& head() const { return head_; }
  const Version& served() const { return served_; }
  bool ServesHead() const { return served_.build == head_.build; }
  // The keys of the override that is in the head, and of the one before it.
  const std::set<std::string, std::less<>>& overridden_keys() const { return overlay_.keys(); }
  VersionStore::Memory memory() const { return store_->memory(); }

  // Changes of the head. Its records show them after the next Build.

  // The head becomes this copy from disk, without an override. An empty `copy` clears it.
  void BeginWith(const Loaded& copy);
  void ReplaceRecords(const v1::LoadHead& load, std::vector<v1::LoadResponse> parts);
  // The head is at the revision and in the history of `load`. Returns true if that is another
  // history than before.
  bool TakeOrigin(const v1::LoadHead& load);
  // Returns the new record, which is absent for a deletion and is valid as long as `event`.
  std::optional<EntryView> Apply(const mvccpb::Event& event);
  // Nothing else has changed up to this revision.
  void Advance(uint64_t revision, uint64_t epoch);
  void SetEpoch(uint64_t epoch) { head_.epoch = epoch; }
  // A member has confirmed the head, so it is no longer just a copy from disk.
  void Confirm() { head_.from_disk = false; }
  // These replace the override or the trial. REQUIRES: the head is built.
  void LayOverride(const Override& file);
  void LayTrial(std::shared_ptr<const ProposedChange> change);
  // Returns false if nothing has changed since the last call.
  bool Build();

  // The head's records without the trial. REQUIRES: the head is built, and has a trial.
  MirrorSnapshot BuildWithoutTrial();

  // Changes of the served version.

  void Serve(const Version& version) {
    if (!version.SameHistory(served_)) history_served_from_ = version.revision;
    served_ = version;
  }
  // The served records are also those of this later revision.
  void ExtendServed(uint64_t revision);
  // Serves the store's records beneath the trial. REQUIRES: the head is built.
  void WithdrawTrial() { ServeInstead(served_.of_store()); }
  // Serves an older version of the same history. REQUIRES: the head is built.
  void GoBackTo(const MirrorSnapshot& older);
  // Copies both versions, which frees all that lie between them. REQUIRES: the head is built.
  void Compact();

 private:
  void ServeInstead(const StoreRecords& older);

  VersionStore* const store_;
  Overlay overlay_;
  Version head_;
  Version served_;
  bool has_unbuilt_changes_ = false;
  uint64_t history_served_from_ = 0;  // The first revision that was served of this history.
  uint64_t forks_ = 0;                // As in Version, but BeginWith does not reset it.
};

}  // namespace holdfast::internal
