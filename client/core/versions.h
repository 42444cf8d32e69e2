// Builds the two versions of a mirror's records: the head, which has everything that the cluster
// has sent, and the served version, which readers see. MirrorCore decides whether the head may be
// served.
//
// The head may include an override, which is an operator's file, or a trial, which is the
// uncommitted change of a staged rollout.
//
// A mirror is a client's in-memory copy of a prefix. A history is one sequence of the cluster's
// revisions, which ends when the cluster is replaced or rolled back. An epoch identifies the
// revisions that were written in one Raft term, and is 0 if unknown. A v1::LoadHead, which is
// unrelated to the head, begins a member's response to a sync, and names its revision and history.
//
// The class does no I/O, and is not thread-safe.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "client/core/override_layer.h"
#include "client/core/version.h"
#include "client/disk/last_good.h"
#include "client/versions/version_store.h"
#include "etcd/rpc.pb.h"
#include "holdfast/client.pb.h"

namespace holdfast::internal {

// The result points into `kv`.
EntryView ToView(const mvccpb::KeyValue& kv);

class Versions {
 public:
  // Both arguments must outlive this object. It builds versions in `store`, an in-memory container,
  // but never publishes one to readers. `defaults` are the values that the policy serves when it
  // has no usable data.
  Versions(VersionStore* store, const std::vector<Entry>* defaults);

  const Version& head() const { return head_; }
  const Version& served() const { return served_; }
  bool ServesHead() const { return served_.build == head_.build; }
  // Returns the keys of the override that is in the head, and of the previous override.
  const std::set<std::string, std::less<>>& overridden_keys() const { return overlay_.keys(); }

  // The following methods change the head. Its records include the changes after the next Build.

  // Replaces the head with the data of a cache file, without an override. Empty arguments clear
  // it. Unlike the others, it builds the head at once.
  void BeginWith(const Loaded& copy, RecordBatch records);
  // Replaces all records with those of a full sync. An override or a trial stays applied.
  // Call UpdatePosition with the same `load` before the next Build.
  void ReplaceRecords(const v1::LoadHead& load, RecordBatch records);
  // The same with the records of a cache file.
  void ReplaceByCached(const v1::LoadHead& load, RecordBatch records);
  // Moves the head to the revision and the history of `load`. Returns true if that is another
  // history than before.
  bool UpdatePosition(const v1::LoadHead& load);
  // Applies a watch event. Returns the new record, which is valid for as long as `event`, or
  // nullopt for a deletion.
  std::optional<EntryView> Apply(const mvccpb::Event& event);
  // Records that nothing else has changed up to this revision, whose epoch is `epoch`. It never
  // lowers the head's revision.
  void Advance(uint64_t revision, uint64_t epoch);
  // Sets the epoch of the head's current revision.
  void SetEpoch(uint64_t epoch) { head_.epoch = epoch; }
  // Records that a member has confirmed the head, so it no longer counts as data from disk.
  void Confirm() { head_.from_disk = false; }
  // These replace the override or the trial. A `file` that is not `present`, or a null `change`,
  // removes it. REQUIRES: the head is built, and does not have the other of the two.
  void ApplyOverride(const Override& file);
  void ApplyTrial(std::shared_ptr<const ProposedChange> change);
  // Builds the head. Returns false if nothing has changed since the last call.
  bool Build();

  // Returns the head's records without the trial. REQUIRES: the head is built, and has a trial.
  MirrorSnapshot BuildWithoutTrial();
  // Returns the served records with `record` put into them. REQUIRES: the head is built.
  MirrorSnapshot BuildServedWith(const Entry& record);
  // Returns `earlier` with the cluster's record of `key` in place of that of its override. The rest
  // of the override stays. REQUIRES: the head is built, and the override of `earlier` has the key.
  Version BuildWithoutOverrideOf(const Version& earlier, std::string_view key);

  // The following methods change the served version.

  // Serve takes the head, or an earlier head that has passed its validation.
  void Serve(const Version& version) { served_ = version; }
  // Records that the served records are still current at this later revision.
  void ExtendServed(uint64_t revision);
  // Serves the head's content as a trial that lies over the served version, and includes every key
  // in which they differ. REQUIRES: the head is built, and only the head has a trial.
  void ServeHeadAsTrial();
  // Serves the cluster's records without the trial. REQUIRES: the head is built.
  void WithdrawTrial() { ServeInstead(served_.store_records(), served_.records.revision()); }
  // Serves an earlier served version that has no trial. REQUIRES: the head is built.
  void ServeAgain(const Version& earlier);

 private:
  MirrorSnapshot BuildBeforeHead(const StoreRecords& older, uint64_t revision);
  void ServeInstead(const StoreRecords& older, uint64_t revision);

  VersionStore* const store_;
  Overlay overlay_;
  Version head_;
  Version served_;
  bool has_unbuilt_changes_ = false;
  // How often the cluster was found rolled back. BeginWith resets the head's count, but not this.
  uint64_t forks_ = 0;
};

}  // namespace holdfast::internal
