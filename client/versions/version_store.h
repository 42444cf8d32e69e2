// The records of one mirror, as a chain of immutable versions: one writer builds the next one while
// any number of readers use older ones.
//
//   Put/Delete/Clear ──► the version under construction ──Build()──► head ──Publish()──► current
//
// Two pointers into the chain: `head` shows everything that the store has sent, `current` what was
// accepted and is served; they differ while a set is being judged, or has been refused. Versions
// share what did not change: a change of one key copies some hundred bytes to a few KiB, however
// many records there are.
//
// Readers are wait-free: pinning (client/versions/pins.h) is a store to a slot of the thread's own
// and a load. What a version replaced is freed once no reader can see it, so a snapshot that is
// kept long keeps only its own records. It is the writer that frees, in Build, Publish and
// memory(): letting go of a snapshot costs its reader one atomic decrement, whatever the version
// holds. Only what is left when the store ends is freed by whoever lets go last.
//
// Threads: Current() and Visit() from any thread, beside the writer; the static methods from any
// thread; all else from one thread at a time. Snapshots may outlive the store; REQUIRES: no call of
// Current() or Visit() is still running when it is destroyed.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/time/time.h"
#include "client/common/claim.h"
#include "client/versions/record_batch.h"
#include "client/versions/store_records.h"
#include "holdfast/entry.h"
#include "holdfast/snapshot.h"
#include "protocol/record_digest.h"
#include "protocol/store_id.h"

namespace holdfast::internal {

struct OverrideLayer;
struct LiveValues;
struct ProposedChange;
class TrialUse;
using WithdrawnKeys = std::set<std::string, std::less<>>;

// What is published together with the records, and may change without them.
struct VersionInfo {
  uint64_t revision = 0;
  protocol::StoreId store = {};
  uint64_t epoch = 0;  // as in Version
  uint64_t forks = 0;  // likewise
  Claim claim = {};    // of these records; its revision is `revision`
  bool superseded = false;
  bool usable = false;  // false: nothing has been accepted yet
  // The operator's file that is part of the records; null: none is.
  std::shared_ptr<const OverrideLayer> layer = nullptr;
  // What live values make of these records; null: there are none.
  std::shared_ptr<const LiveValues> lives = nullptr;
  std::shared_ptr<const HiddenRecords> hidden = nullptr;  // Beneath `layer` or `trial`.
  // Keys whose records are known to be outdated, and are not served. Null: there are none.
  std::shared_ptr<const WithdrawnKeys> withdrawn = nullptr;
  // Those of them whose changes the reader of an adopted mirror cannot get from the rejected
  // update.
  std::shared_ptr<const WithdrawnKeys> withdrawn_from_adopter = nullptr;
  // The change of a rollout that is part of the records; null: none is.
  std::shared_ptr<const ProposedChange> trial = nullptr;
  std::shared_ptr<TrialUse> trial_use = nullptr;  // Not null if `trial` is not.
  // Whether any of the records has a lease, and an expiry.
  bool has_leases = false;
  bool has_expiries = false;
  // The cluster's time when this machine booted, as far as it is known (Expiry E4).
  absl::Time time_at_boot = absl::InfinitePast();
  // The time up to which reads hid expired keys when this was published, or 0.
  int64_t expired_until = 0;
};

class VersionStore {
 public:
  VersionStore();
  ~VersionStore();
  VersionStore(const VersionStore&) = delete;
  VersionStore& operator=(const VersionStore&) = delete;

  // --- readers ---
  // What was published last. Wait-free.
  MirrorSnapshot Current(VersionInfo* info = nullptr) const;
  // The same without a copy of the info: it is shown for the time of the call.
  MirrorSnapshot Current(absl::FunctionRef<void(const VersionInfo&)> look) const;
  // Looks one key up in what was published last: `visit` is given the record (null: none) and the
  // info, for the time of the call. Wait-free, no reference counted.
  void Visit(std::string_view key,
             absl::FunctionRef<void(const EntryView*, const VersionInfo&)> visit) const;

  // --- the writer ---
  // Changes the version under construction, which begins as a copy of head.
  // Of a record that is there already, alike in every field: nothing. Its bytes may be those of any
  // version. At most 4 GiB for a key, and for a value.
  void Put(const EntryView& entry);
  void Delete(std::string_view key);  // of a key that is not there: nothing
  // Starts from nothing: O(what was put since the last Build), however many records there are.
  void Clear();
  // Has the effect of Clear and a Put of each record, but takes over their memory.
  void Replace(RecordBatch batch);
  // Ends it: it is now head, at this revision, and no longer changes.
  MirrorSnapshot Build(uint64_t revision);
  MirrorSnapshot head() const;
  // Serves `version` from now on, with `info`. REQUIRES: of this store, and not older than what is
  // published now: the same one, with other info, is fine.
  void Publish(const MirrorSnapshot& version, const VersionInfo& info);
  VersionInfo info() const;  // published last

  // Of one version's records (protocol/record_digest.h): kept up to date by every change.
  static protocol::RecordDigest ContentDigest(const MirrorSnapshot& version);
  static protocol::RecordDigest RecordsDigest(const MirrorSnapshot& version);
  // Returns the same version, but hides the records that have expired by `time`, in Unix seconds.
  // Of this class's functions, only Diff and Hides take that into account.
  static MirrorSnapshot WithoutExpired(MirrorSnapshot version, int64_t time);
  static bool Hides(const MirrorSnapshot& version, std::string_view key);
  static bool HasExpiries(const MirrorSnapshot& version);
  static bool HasLeases(const MirrorSnapshot& version);
  // The keys that differ between two versions of this store's chain, `before` the older one, at
  // most `max`; `visit` gets the key and its record in each (null: not there). False: there are
  // more. Order: any. Cost: of what differs, not of what there is, where the versions are near each
  // other; of what there is, where a Clear() lies between them. A default-made snapshot is empty.
  static bool Diff(
      const MirrorSnapshot& before, const MirrorSnapshot& after, size_t max,
      absl::FunctionRef<void(std::string_view key, const EntryView* before, const EntryView* after)>
          visit);

  // Memory that all versions of the chain take, and how much of it only old versions need. In
  // bytes, with what the allocator adds.
  struct Memory {
    size_t total = 0;
    size_t retired = 0;
  };
  Memory memory() const;
  // Gives the free pages of this store's heap back to the system. If the store has freed much, it
  // lets malloc do the same, and returns true.
  bool ReturnFreedMemory();
  // As BlockHeap::ResidentSlabBytes, for tests.
  size_t ResidentSlabBytes() const;

 private:
  class Impl;
  static MirrorSnapshot Counted(VersionNode* node);
  std::unique_ptr<Impl> impl_;
};

// Keys, values and attributes: under whatever revisions.
inline bool SameContent(const MirrorSnapshot& a, const MirrorSnapshot& b) {
  return a.size() == b.size() && VersionStore::ContentDigest(a) == VersionStore::ContentDigest(b);
}
// All zero: the key is not there.
inline protocol::RecordDigest ContentOf(const MirrorSnapshot& version, std::string_view key) {
  const std::optional<EntryView> entry = version.Find(key);
  return entry.has_value() ? protocol::DigestOfContent(entry->key, entry->value)
                           : protocol::RecordDigest();
}

}  // namespace holdfast::internal
